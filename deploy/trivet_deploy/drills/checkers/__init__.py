"""Checkers: what a recording shows. All are pure functions.

findings         all results of one recording
application      the verdict on the user's application, with the likely cause of a failure
causes           the texts of those causes, with their remedies
excess           retries without a pause, and multiplied writes
responses        the errors and delays of its probes before, during and after the outage
comparison       the work that the application did before a fault, and no longer does
consistency      lost and doubled writes, stale reads, broken locks, and two primaries for the same slots
availability     outages, the steps of failovers, and latencies
"""
