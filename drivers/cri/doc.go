// Package cri extends the container driver: it runs the tasks of the driver "cri", and those that name a runtime such as
// "runsc", as pods of containerd or CRI-O. Only nodes that configure a socket use it.
//
// The container driver still pulls and verifies the image, checks the task's permissions, plans its mounts and fills its volumes.
// This package translates that plan, and hands the runtime what it needs:
//
//	the image     through a registry on the loopback interface, for the time of one pull
//	the network   through the CNI program of package podnet
//	the mounts    at staging paths, until the container has started
//
// The task's shim runs a follower in place of the container. That process copies the runtime's log to its own output, and exits
// as the container does. So logs, exits and recovery are those of every other task, and need neither the agent nor the driver.
//
// Invariants:
//   - Pods, containers and images carry the label of their agent, and no others are touched.
//   - A container whose follower has ended is stopped before its task is reported as ended.
//   - A pod is removed with its last container. What a crash or a reboot leaves is removed by the next sweep.
//   - An agent remembers its runtime, and removes its pods and images from it before it goes on without (see Leave).
//   - The tasks of an allocation share a pod if they share a network and agree in the settings that CRI has only for whole pods.
package cri
