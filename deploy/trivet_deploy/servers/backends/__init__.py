"""The kinds of servers, and how to start them.

backend     the interface, and its common part for processes of this machine
trivet      nodes and sentinels of Trivet, as forks
redis       redis-server and valkey-server
compose     the containers of docker-compose.yml
"""
