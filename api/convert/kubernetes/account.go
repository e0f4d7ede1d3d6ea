package kubernetes

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model/kube"
)

const (
	accountKind = "ServiceAccount"
	// accountMount is where clients look for the account's files. /var/run is a link to /run in most images.
	accountMount = "/run/secrets/kubernetes.io/serviceaccount"
	// Kubernetes' default and minimum for the lifetime of a projected token.
	defaultTokenSeconds, minTokenSeconds = 3600, 600
)

func (d *document) readAccount() {
	switch {
	case d.late():
		d.note(0, mapped, "its pods have the rights of its roles in the Kubernetes API")
	case valueOr(d.AutomountServiceAccountToken, false):
		d.note(0, mapped, "its pods get the files with which they reach the Kubernetes API, unless they decline")
	default:
		d.note(0, mapped, "its pods get the files for the Kubernetes API only if they set automountServiceAccountToken: true")
	}
}

// asksAccountFiles reports whether the pod, or else its service account, asks to mount the service account's files. In the early
// form they are opt-in, because their token can read the namespace's Secrets.
func (w *workload) asksAccountFiles() bool {
	var usual *bool
	if account := w.all.named[w.sibling(accountKind, w.account())]; account != nil {
		usual = account.AutomountServiceAccountToken
	}
	return valueOr(cmp.Or(w.pod.AutomountServiceAccountToken, usual), w.late())
}

// noteAccount adds a note to the report on how a pod's service account is converted, if the pod names an account or asks for
// the account's files to be mounted.
func (w *workload) noteAccount() {
	line := w.pod.line("serviceAccountName")
	switch {
	case w.late():
		if w.account() != kube.DefaultAccount && w.all.named[w.sibling(accountKind, w.account())] == nil {
			w.note(line, differs, "service account %q does not exist: the pod starts, and its token works once you create the account", w.account())
		}
	case w.asksAccountFiles():
		w.note(line, mapped, "service account %q: the pod may do what the ACL policies of job %q allow", w.account(), w.id)
	case w.account() != kube.DefaultAccount:
		w.note(line, dropped, "service account %q: the pod gets its files only with automountServiceAccountToken: true", w.account())
	}
}

// accountFiles gives the task what clients in a pod need to find the Kubernetes API.
func (t *task) accountFiles() {
	own := func(m volumeMount) bool { return strings.TrimPrefix(path.Clean(m.MountPath), "/var") == accountMount }
	switch {
	case !t.asksAccountFiles():
	case !t.late():
		t.block.Add("identity").Set("kubernetes", true)
	case !slices.ContainsFunc(t.c.VolumeMounts, own):
		t.block.Add("identity").Set("kubernetes", true).Set("service_account", t.account())
	}
}

// projectedToken gives the task another token of its service account, and returns the name of that identity. Zero values are the defaults.
func (t *task) projectedToken(audience string, lifetime int) string {
	t.tokens++
	name := fmt.Sprint("account-", t.tokens)
	b := t.block.Add("identity").Set("name", name).Set("service_account", t.account()).Set("file", true)
	b.Set("ttl", seconds(max(cmp.Or(lifetime, defaultTokenSeconds), minTokenSeconds)))
	if audience != "" {
		b.Set("aud", []string{audience})
	}
	return name
}
