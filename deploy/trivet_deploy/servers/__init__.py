"""All code that starts servers, for developers, tests, drills and benchmarks.

launcher/        `trivet up`, `down`, `status`, `kill` ...: the plan of a cluster, its files and its state
backends/        how to run one server: of Trivet, Redis or Valkey, as a process or in a container
control          the interface that kills, pauses and restarts a server, and its implementation for containers
supervisor/      starts, finds and stops processes
simulated_host/  machines with virtual time, a network and disks, for seeds and embedded servers
foreground       runs the command of `trivet run`
"""
