"""Screens of `status` for a link in a disaster, in a drill, or with lost records. Pure."""
