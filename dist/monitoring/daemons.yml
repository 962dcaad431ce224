# The address of `warden run --metrics` on every node, such as ["10.0.0.5:9377", "10.0.0.6:9377"].
- targets: []
