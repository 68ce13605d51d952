"""What is wrong or risky, what helps, and what an action costs.

`facts/` reads the clusters and the state, `rules/` judges facts without I/O, and `selection` says which command
gathers which facts. So two commands with the same facts have the same findings.
"""
