// Package autoscale decides how many instances a group should have. It follows the algorithm that Kubernetes
// documents for horizontal pod autoscaling, and adds schedules. It has no clock: callers pass in the time.
package autoscale
