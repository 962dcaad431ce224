# What alerts.yml must know about your cluster. Change the numbers here, so that you can replace
# alerts.yml after an upgrade.
groups:
  - name: warden-settings
    rules:
      # The time between two backups.
      - {record: "warden:backup_interval_seconds", expr: 60 * 60}
      # How many shares should make the unlock key: 1 for a whole key, and 0 if you want no autolock.
      - {record: "warden:unlock_threshold", expr: 1}
      # The lifetime of the tasks' SVIDs.
      - {record: "warden:svid_lifetime_seconds", expr: 72 * 60 * 60}
      # The longest period of a secret that renews itself.
      - {record: "warden:longest_renewal_period_seconds", expr: 90 * 24 * 60 * 60}
