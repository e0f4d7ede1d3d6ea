// Package container is the driver "container", which also answers for "docker" and
// "podman": it runs images without any daemon.
//
// Contract: plugins.Driver with signals, exec, events and images; needs root. An
// image is pulled before a task starts (PullImage); StartTask runs what is here. What
// the task sees besides its image:
//
//	/alloc /local /secrets              directories of the allocation and the task
//	/etc/hosts /etc/hostname /etc/resolv.conf   its own, writable
//	/dev /proc /sys                     its own, kernel interfaces masked or read-only
//	the image's volumes                 in the task's private directory, begun with the image's files
//
// The task's program is process 1, unless the job asks for an init: the shim's keeper.
//
// Invariants:
//
//   - The root file system is mounted in the container's own mount namespace only, and
//     ends with it, whatever is killed. What a run has changed in it is below the run's
//     control directory and goes with that.
//
//   - A relative source of a volume lies in the task's or the allocation's directory, and
//     no link leads out.
//
//   - A setting is honoured, or refused by name with what to do instead; what only
//     differs without harm is an event of the task.
//
//     task "web" {
//     driver = "docker"
//     config { image = "nginx:1.27", ports = ["http"] }
//     }
package container
