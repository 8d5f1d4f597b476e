"""Reports of drills: in the terminal, as JSON, and as one page without other files.

files       writes the JSON files and the page
story       writes the page of a test that has failed under chaos()
junit       writes JUnit XML
conclusion  the last screen, with one row for each failure
terminal    tables for the terminal
tables      the results as rows of text, for terminal and page
timeline    the events of sentinels, nodes and clients in order
series      throughput, errors and latencies over time
chart       positions of everything in the page's plots
marks       the numbers of the events, in the list and above the plots
page.html   the template of the page
"""
