"""Local servers that tests start and break: `LocalCluster`, `LocalSentinels` and `LocalServer`.

cluster         a cluster, and the state with which its nodes start
standalone      a single node, and a primary with replicas and sentinels
group_spec      describes the servers of `trivet run` or a drill, and makes their group
lending         the variables of a command that uses a group, and the answers to its `trivet` commands
breakable       what all of them can suffer: partitions, lost replies, errors, lag, a later time
chaos/          faults that are drawn from a seed, and the story of a run
workers         functions that run as processes of the application
reset           settings and users as they were at the start
group           their processes: start, kill, pause, restart, restore
servers         one server and its process
addresses/      leads connections for a fixed address to these servers
contents        carries the data of a group to the one that replaces it
environment     their ports, files and time
in_process/     embedded and simulated servers, which share one process
blocks          faults that last for a `with` block
ending          the result or exception of a function, for a caller that waits elsewhere
remote/         faults over HTTP, for tests in other languages
"""
