"""Conversion of the files of MirrorMaker 2 and Cluster Linking to Terraform. It opens no file and no connection.

`files` recognizes a file and passes it to its reader. All forms of MirrorMaker 2 become a `flow.Flow`. Flows and the
files of Cluster Linking become a `draft.Draft`, which `terraform` prints.

A placeholder must never be taken for a value. So `Setting.value` and `Node.text` refuse one with a message, and only
code that makes a variable of it reads `Setting.text` or `Node.raw`. In a draft, each placeholder becomes a variable.
"""
