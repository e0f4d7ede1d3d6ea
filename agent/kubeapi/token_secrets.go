package kubeapi

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// fillToken puts a token into a ServiceAccount's new Secret that has none, and returns the UID that the Secret must have. Its writer
// needs the right to request that token. Otherwise the right to write one Secret would give that of every account of the namespace.
func (q *request) fillToken(next, current kinds.Object) (uid string, err error) {
	secret, ok := next.(*corev1.Secret)
	if !ok || secret.Type != corev1.SecretTypeServiceAccountToken || len(secret.Data[corev1.ServiceAccountTokenKey]) > 0 || q.r == nil {
		return "", nil
	}
	accounts, name := kinds.Lookup("", "ServiceAccount"), secret.Annotations[corev1.ServiceAccountNameKey]
	if was, exists := current.(*corev1.Secret); exists {
		// No token is made, or anybody could leave an empty Secret for an administrator's next label to fill.
		if len(secret.Data) == 0 && was.Annotations[corev1.ServiceAccountNameKey] == name {
			secret.Data = was.Data // the manifest that replaces it has never had the token
		}
		return "", nil
	}
	if err := q.check(access{accounts, "create", q.namespace, name, "token"}); err != nil {
		q.warn("it gets no token, because you may not request one for the ServiceAccount %q: %v", name, err)
		return "", nil
	}
	account, err := q.viewOf(q.snap).Get(accounts, view.Name{Namespace: q.namespace, Name: name})
	switch {
	case err != nil:
		return "", err
	case account == nil:
		q.warn("it gets no token, because there is no ServiceAccount %q: create that, and then the Secret again", name)
		return "", nil
	case q.dryRun:
		return "", nil
	}
	uid = string(uuid.NewUUID())
	secret.Annotations = labels.Merge(secret.Annotations, labels.Set{corev1.ServiceAccountUIDKey: string(account.GetUID())})
	return uid, q.signSecret(secret, name, uid)
}

func (q *request) signSecret(secret *corev1.Secret, account, uid string) error {
	by, err := q.requester()
	if err != nil {
		return err
	}
	by.Secret, by.SecretUID = q.name, uid
	expires := time.Now().Add(maxTokenLife)
	if by.Expires != 0 {
		expires = time.Unix(0, min(by.Expires, expires.UnixNano()))
	}
	token, err := q.cfg.Accounts.Request(q.ctx, acl.Account{Namespace: q.namespace, Name: account}, []string{model.APIAudience}, expires, by)
	if err != nil {
		return err
	}
	authority, err := q.cfg.Accounts.Authority(q.ctx, kube.APIAuthority)
	if err != nil {
		return err
	}
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	secret.Data[corev1.ServiceAccountTokenKey], secret.Data[corev1.ServiceAccountRootCAKey] = []byte(token), []byte(authority)
	secret.Data[corev1.ServiceAccountNamespaceKey] = []byte(q.namespace)
	if by.AccessorID != "" || by.AllocID != "" {
		q.warn("whoever can read it acts as the ServiceAccount %q, for as long as the Secret and the token or pod that created it exist", account)
	}
	return nil
}
