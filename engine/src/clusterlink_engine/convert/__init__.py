"""Conversion of the files of MirrorMaker 2 and Cluster Linking to Terraform. It opens no file and no connection.

`files` recognizes a file and passes it to its reader. All forms of MirrorMaker 2 become a `flow.Flow`. Flows and the
files of Cluster Linking become a `draft.Draft`, which `terraform` prints.
"""
