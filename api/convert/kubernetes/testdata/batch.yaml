# Jobs, as kubectl get -o yaml lists them.
apiVersion: v1
kind: List
items:
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: report, uid: 1f, resourceVersion: "7", creationTimestamp: 2024-01-01T00:00:00Z}
    spec:
      schedule: 0 3 * * 1-5
      timeZone: Europe/Berlin
      concurrencyPolicy: Forbid
      successfulJobsHistoryLimit: 3
      jobTemplate:
        metadata: {creationTimestamp: null}
        spec:
          activeDeadlineSeconds: 90
          template:
            spec:
              restartPolicy: OnFailure
              schedulerName: default-scheduler
              hostNetwork: true
              containers: [{name: main, image: busybox, args: [date], resources: {}, terminationMessagePolicy: File}]
    status: {lastScheduleTime: 2024-01-02T03:00:00Z}
  - apiVersion: batch/v1
    kind: Job
    metadata:
      name: report-28401
      ownerReferences: [{kind: CronJob, name: report}]
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: report}
    spec:
      completions: 2
      parallelism: 2
      completionMode: Indexed
      backoffLimitPerIndex: 1
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: main
              image: busybox
              args: [env]
              envFrom: [{prefix: X_, secretRef: {name: elsewhere}}]
              env: [{name: X_A, value: own}, {name: X_EMPTY, value: ""}]
