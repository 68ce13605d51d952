# Copy this file to .github/workflows/drift.yml. The README beside it lists the files and values that it
# needs. The runner must be able to reach the engine's API and the backend of the state.
name: Drift of the cluster links

on:
  schedule:
    - cron: "*/30 * * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: drift

jobs:
  drift:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    env:
      CLUSTERLINK_ENDPOINT: ${{ vars.CLUSTERLINK_ENDPOINT }}
      CLUSTERLINK_TOKEN: ${{ secrets.CLUSTERLINK_VIEWER_TOKEN }}
      TF_VAR_engine_endpoint: ${{ vars.CLUSTERLINK_ENDPOINT }}
      TF_VAR_engine_tls: ${{ vars.CLUSTERLINK_TLS }}
      TF_IN_AUTOMATION: "1"
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
      - uses: hashicorp/setup-terraform@b9cd54a3c349d3f38e8881555d616ced269862dd # v3.1.2
        with:
          # The wrapper would hide the exit code 2.
          terraform_wrapper: false
      # Terraform finds the provider in terraform.d/plugins, and checks it against the lock file.
      - name: Initialise
        run: terraform init -input=false -lockfile=readonly
      - name: Check for drift
        run: ./check-drift.sh -var-file=production.tfvars
