#!/bin/sh
# Checks for drift. Exit codes: 0 for no drift, 2 for drift, 1 if the plan failed.
# All arguments are passed to `terraform plan`. The plan changes nothing, so the token of a viewer
# (CLUSTERLINK_TOKEN) is enough.
set -u
code=0
plan=$(terraform plan -detailed-exitcode -input=false -lock=false -no-color "$@") || code=$?
printf '%s\n' "$plan"
# A failed check block is only a warning for Terraform.
case $code:$plan in
  0:*"Check block assertion failed"*)
    echo "Drift found: see the failed check above. 'terraform apply' does not remove it." >&2
    exit 2
    ;;
esac
case $code in
  0) echo "No drift." ;;
  2) echo "Drift found: see the differences in the plan above. To remove them, run 'terraform apply'." >&2 ;;
  *) echo "Cannot check for drift, because the plan failed. See the errors above." >&2 ;;
esac
exit "$code"
