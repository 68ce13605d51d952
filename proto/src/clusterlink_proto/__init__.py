"""Message classes of the clusterlink API and of Terraform's plugin protocol 6.

Do not edit the generated code below `generated`. The module `rpc` creates stubs and handlers from
the service descriptors. The package `link` has the fields of a link.
"""
