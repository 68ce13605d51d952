"""Lifecycle of links and mirror topics: commands of users, and the reconciler that carries them out.

`commands` store what a user wants. `reconciler` runs the `steps` that bring a mirror topic from its stored phase to
a stable one. Both take the next phase from `model.transitions`. `status` derives what users see.

`leader` builds these parts when a process begins to lead. Only `topic_watcher` is in every process.
"""
