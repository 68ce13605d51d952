"""What every other package uses: errors, retries, tasks, addresses and safe text. It knows nothing of links."""
