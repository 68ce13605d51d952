"""Copy schemas with their ids between two schema registries, through their API.

`task` is the sync task of a link. In each poll it lets `listing` read both registries, and `copying` carry out what the
pure modules decide: `roles` (who follows whom), `plan` (which versions to import) and `ids` (which ids to reserve).
`modes` opens and closes registries for imports. `registry` is the client of the API, and `http` its transport.
"""
