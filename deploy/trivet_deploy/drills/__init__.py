"""Drills: break servers under load, and measure the effect on an application.

drill        runs one scenario on a target
scenarios    all scenarios
faults       what a scenario can do
targets/     the servers that drills break: of Trivet or Redis, as processes or in containers
roles        observes which processes are primaries
rivals       tries whether two primaries of a shard both take writes
application/ the user's own application
progress     shows a drill while it runs
recording    all operations, events and roles of a drill, as plain data
recorder     adds to a recording while a drill runs
output       finds the errors in the output of an application
workers/     applications that use the servers during a drill
final_state  the values and slots after a drill
replicated_store  writes that count only when a replica has them
checkers/    what a recording shows: lost writes, outages ...
report/      tables, JSON files and a page with plots
keys         names of keys in chosen slots
"""
