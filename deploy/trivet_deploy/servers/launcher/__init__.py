"""Runs a whole cluster as local processes.

control             kills, pauses, resumes and restarts single servers
known               finds the clusters on this machine
temporary           reaches the servers of the `trivet run` or drill around this process
lifecycle           the steps of `trivet up` and `trivet down`
members             finds the nodes that were added or removed
reconfiguration     changes the files of a stopped cluster for other ports and options
settings            writes the settings of `--set` to the nodes' files
renames             renames several files as one step
folders             the configuration file of each server
certificates        the certificates of `trivet up --tls`
plan                the folders, configuration files and options of all processes; no I/O
login               the options for connections to them
ports               chooses their ports
state               the file with the plan and the processes of a cluster
watching            the servers of a plan, for `trivet watch`
status              asks the running cluster for roles and states
"""
