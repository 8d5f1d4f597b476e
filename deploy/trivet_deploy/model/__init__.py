"""What a deployment is, for all tools. No I/O: admin/queries/sampling.py and the test kit ask the servers.

settings        the settings of servers, from a shape and a purpose
container       which settings a server in a container gets from variables, from the image and from its volume
sample          what all servers say about themselves at one moment
readiness       whether the servers in a sample have taken their roles, and agree about them
health          what endangers the data, according to a sample
cluster_nodes   a cluster as one of its nodes sees it
info            what the fields of INFO mean
"""
