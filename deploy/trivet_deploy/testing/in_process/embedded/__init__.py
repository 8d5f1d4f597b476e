"""Servers that run by the real clock, behind real ports of 127.0.0.1, all in one helper process.

The program that uses them is their owner. On a thread of the owner they would not be safe: a test can patch any
function, gevent turns threads into greenlets, and the garbage collector runs finalizers on any thread. So the owner
only sends requests, with functions that no patch reaches, and tells the helper what time it is.

store           `trivet_deploy.embedded()`: one node for a script or a notebook
backend         the back end of a group: each method is a request to the helper
helper          starts the helper and sends it requests; what happens at a fork() and at the exit
system          how the helper starts and gets its channels, on Unix and on Windows
time_of_day     reads the owner's clock for the helper, with freezegun and time-machine
clock_mocks     notices when a test mocks that clock
messages        what the two processes send each other
originals       functions of the standard library as they were before any patch
freezing/       the hooks with which an application from PyInstaller can be its own helper
process/        what runs in the helper
"""
