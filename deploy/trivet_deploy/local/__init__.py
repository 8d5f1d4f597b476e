"""For developers: servers as processes of this machine. Tests, drills and benchmarks start theirs here, too.

launcher/     `trivet up`, `down`, `status`, `kill` ...: the plan of a cluster, its files and its state
backends/     how to run one server: of Trivet, Redis or Valkey, as a process or in a container
supervisor/   starts, finds and stops processes
foreground    runs the command of `trivet run`
"""
