"""The kinds of servers, behind one interface.

backend     the interface, and its common part for processes of this machine
trivet      nodes and sentinels of Trivet, as forks
redis       redis-server and valkey-server
docker      the containers of docker-compose.yml; compose finds the command that starts them
"""
