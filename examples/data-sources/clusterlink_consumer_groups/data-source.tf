# Inside the check block, the data source would make `terraform plan -detailed-exitcode` exit with 2 for good.
data "clusterlink_consumer_groups" "primary" {
  link = "from-primary"
}

# Warns in every plan if a failover would make a group repeat more than two minutes of work, or skip records.
check "offsets_are_recent" {
  assert {
    condition = alltrue([
      for group in data.clusterlink_consumer_groups.primary.groups :
      coalesce(group.offsets_age_seconds, 999) < 120 && !group.may_skip_records
    ])
    error_message = "The copied offsets of a consumer group are old, or ahead of its output."
  }
}
