package kubernetes

import "cmp"

const accountKind = "ServiceAccount"

func (d *document) readAccount() {
	if valueOr(d.AutomountServiceAccountToken, false) {
		d.note(0, mapped, "its pods get the files with which they reach the Kubernetes API, unless they decline")
	} else {
		d.note(0, mapped, "its pods get the files for the Kubernetes API only if they set automountServiceAccountToken: true")
	}
}

// asksAccountFiles reports whether the pod, or else its service account, asks to mount the service account's files. Kubernetes
// mounts them by default. Here they are opt-in, because few pods use them.
func (w *workload) asksAccountFiles() bool {
	var usual *bool
	if account := w.all.named[w.sibling(accountKind, w.account())]; account != nil {
		usual = account.AutomountServiceAccountToken
	}
	return valueOr(cmp.Or(w.pod.AutomountServiceAccountToken, usual), false)
}

// hasAccountFiles reports whether the pod's containers get the files of its service account.
func (w *workload) hasAccountFiles() bool {
	return w.asksAccountFiles() && !w.all.options.NoKubernetesAPI
}

// noteAccount adds a note to the report on how a pod's service account is converted, if the pod names an account or asks for
// the account's files to be mounted.
func (w *workload) noteAccount() {
	line := w.pod.line("serviceAccountName")
	switch {
	case w.hasAccountFiles():
		w.note(line, mapped, "service account %q: the pod may do what the ACL policies of job %q allow", w.account(), w.id)
	case w.asksAccountFiles():
		w.note(line, differs, "service account %q: its files are missing until the cluster has the feature \"kubernetes objects\"", w.account())
	case w.account() != "default":
		w.note(line, dropped, "service account %q: the pod gets its files only with automountServiceAccountToken: true", w.account())
	}
}

// accountFiles gives the task what clients in a pod need to find the Kubernetes API.
func (t *task) accountFiles() {
	if t.hasAccountFiles() {
		t.block.Add("identity").Recent().Set("kubernetes", true)
	}
}
