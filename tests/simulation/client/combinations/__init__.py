"""One client under a random combination of features. It must keep what users rely on.

plan.py         what a seed draws: servers, options, activities, a busy loop, the network and faults
stage.py        one run: its faults, and the checks that all calls share
activities.py   the parts of the application, each with the checks of its feature
sockets.py      how bytes reach the client, and how many connections it has

These modules use only the client's public names, so they also run on the client of a release.
"""
