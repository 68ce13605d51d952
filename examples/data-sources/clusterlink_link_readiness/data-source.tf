# Warns in every plan if the link could not be failed over now.
check "ready_for_a_failover" {
  data "clusterlink_link_readiness" "primary" {
    link            = "from-primary"
    max_lag_seconds = 30
    ignore          = ["QUOTAS"]
  }

  assert {
    condition = data.clusterlink_link_readiness.primary.ready
    error_message = join("\n", [
      for finding in data.clusterlink_link_readiness.primary.findings : finding.text if finding.status != "READY"
    ])
  }
}
