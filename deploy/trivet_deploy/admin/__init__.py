"""For operators: tools that work on running servers, on any hosts, and on their files. They start no process.

cluster/      `trivet form`, `trivet cluster`
backup/       `trivet backup`, `trivet restore`
monitoring/   `trivet top`, `trivet metrics`, `trivet cluster check`
watch/        `trivet watch`
hotkeys/      `trivet hotkeys`
files/        `trivet rdb`, `trivet aof`
undo/         the data of an earlier moment, from the nodes' files
queries/      connections to servers, and the questions that give a sample of them
"""
