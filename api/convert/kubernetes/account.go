package kubernetes

// hasAccountFiles reports whether the pod's containers get the files of its service account. Kubernetes gives them
// unless a pod declines. Here it has to ask, because few use them.
func (w *workload) hasAccountFiles() bool {
	asked := w.pod.AutomountServiceAccountToken
	return asked != nil && *asked
}

// accountFiles gives the task what clients in a pod need to find the Kubernetes API.
func (t *task) accountFiles() {
	if t.hasAccountFiles() {
		t.block.Add("identity").Recent().Set("kubernetes", true)
	}
}
