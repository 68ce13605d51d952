data "clusterlink_mirror_topic" "orders" {
  link = "from-primary"
  name = "orders"
}

# An output of the lag would count as drift whenever the lag changes.
check "orders_keep_up" {
  assert {
    condition     = coalesce(data.clusterlink_mirror_topic.orders.lag, 0) < 10000
    error_message = "The mirror of orders lags."
  }
}
