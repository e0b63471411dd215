# Prometheus alert rules for `qctl arbitrate --metrics`. They expect the scrape job to be named
# qctl-arbitrate, and each service to have its own --cluster.
groups:
  - name: qctl-arbitrate
    rules:
      - alert: QctlDiskHasNoOwner
        expr: max by (cluster) (qctl_disk_owner{job="qctl-arbitrate"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No host of {{ $labels.cluster }} runs the service"
          description: "Run qctl disk held on each host, and read its journal."

      - alert: QctlDiskHasNoStandby
        expr: max by (cluster) (qctl_takeover{verdict="ready"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No host of {{ $labels.cluster }} is known to be able to take over"
          description: "Run qctl disk held on the hosts that should wait for the disk."

      - alert: QctlTakeoverWouldFail
        expr: qctl_takeover{verdict="would-fail"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not take over {{ $labels.cluster }}"
          description: "Run qctl disk held there, which names the cause and the cure."

      - alert: QctlCommandFrozen
        expr: qctl_command_frozen == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The service of {{ $labels.cluster }} is frozen on {{ $labels.instance }}"
          description: "That host cannot reach the disk. Check the array and the paths to it."

      # A sick service keeps being restarted, so its gauge does not stay at 1.
      - alert: QctlServiceSick
        expr: max by (cluster) (avg_over_time(qctl_health_check_failing[10m])) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The service of {{ $labels.cluster }} keeps failing its health check"
          description: "Read the journal of qctl on each host."

      - alert: QctlArbitrateDown
        expr: up{job="qctl-arbitrate"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "qctl arbitrate does not answer on {{ $labels.instance }}"
          description: "It has stopped, or cannot start to contend. Read its journal."
