# Replaces the definition in exporters.json.
services = [
  { name = "process-exporter", port = 9257 },
]
