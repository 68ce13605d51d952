#!/bin/sh
# Checks for drift. Exit codes: 0 for no drift, 2 for drift, 1 if the plan failed.
# All arguments are passed to `terraform plan`. The plan changes nothing, so the token of a viewer
# (CLUSTERLINK_TOKEN) is enough.
set -u
code=0
terraform plan -detailed-exitcode -input=false -lock=false -no-color "$@" || code=$?
case $code in
  0) echo "No drift." ;;
  2) echo "Drift found: see the plan and its warnings above. 'terraform apply' removes only the differences." >&2 ;;
  *) echo "Cannot check for drift, because the plan failed. See the errors above." >&2 ;;
esac
exit "$code"
