"""What a node or a sentinel needs of the machine that it runs on.

    host.py       Host: time, tasks, sockets, the log, background jobs
    disk.py       Disk: files and directories
    tasks.py      the types that a host's tasks work with
    acceptor.py   accepts the connections of clients
    streams.py    connections that tasks can wait for
    tls.py        TLS for servers and for links between them
    tls_contexts.py  reloads renewed certificates
    certificates.py  which chains of certificates are valid, and when they expire
    tls_sessions.py  cheap handshakes for the many links of a proxy
    file_lock.py  the lock of a file with the identity of a process
    steps.py      named steps of protocols

Drivers reach the outside world only through these, so the same drivers run on two hosts: the real one in
trivet_wire/process/, and the simulated one in trivet_deploy/servers/simulated_host/.
"""
