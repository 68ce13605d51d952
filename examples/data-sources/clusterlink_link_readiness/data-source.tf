# Inside the check block, the data source would make `terraform plan -detailed-exitcode` exit with 2 for good.
data "clusterlink_link_readiness" "primary" {
  link            = "from-primary"
  max_lag_seconds = 30
  ignore          = ["QUOTAS"]
}

# Warns in every plan if the link could not be failed over now.
check "ready_for_a_failover" {
  assert {
    condition = data.clusterlink_link_readiness.primary.ready
    error_message = join("\n", [
      for finding in data.clusterlink_link_readiness.primary.findings : finding.text if finding.status != "READY"
    ])
  }
}
