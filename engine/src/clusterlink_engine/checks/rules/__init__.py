"""The rules, with one module for each subject. Pure."""
