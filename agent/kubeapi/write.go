package kubeapi

import (
	"cmp"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/model/kube"
)

// maxBodyBytes limits a request body. As in Kubernetes, it leaves room for base64-encoded values and for managedFields.
const maxBodyBytes = 2 * kube.MaxObjectBytes

// revision computes the object to store from the current one, which is nil if there is none. It may be called again after a concurrent change.
type revision func(current kinds.Object) (kinds.Object, error)

func (q *request) create() error {
	o, err := q.decode(q.res)
	if err != nil {
		return err
	}
	kinds.GenerateName(o)
	if q.name = o.GetName(); q.name == "" {
		return q.invalid(translate.Refusal{{Field: "metadata.name", Text: "Required value: name or generateName is required"}})
	}
	// Clear the server-set fields that an object exported from a cluster still has.
	o.SetResourceVersion("")
	o.SetUID("")
	return q.write("create", func(current kinds.Object) (kinds.Object, error) {
		if current != nil {
			return nil, apierrors.NewAlreadyExists(q.res.GroupResource(), q.name)
		}
		return q.res.Track(nil, kinds.Copy(o), q.manager()), nil
	})
}

func (q *request) update() error {
	o, err := q.decode(q.res)
	if err != nil {
		return err
	}
	return q.write("update", func(current kinds.Object) (kinds.Object, error) {
		if current == nil {
			return nil, q.notFound()
		}
		if q.res.Custom != nil && o.GetResourceVersion() == "" {
			return nil, q.invalid(translate.Refusal{{Field: "metadata.resourceVersion", Text: "must be specified for an update"}})
		}
		return q.res.Track(current, kinds.Copy(o), q.manager()), nil
	})
}

func (q *request) patch() error {
	body, err := q.body()
	if err != nil {
		return err
	}
	if q.patchType() == types.ApplyYAMLPatchType && q.param("fieldManager") == "" {
		return apierrors.NewBadRequest("a server-side apply needs the parameter fieldManager")
	}
	return q.write("patch", func(current kinds.Object) (kinds.Object, error) { return q.patched(q.res, current, body) })
}

func (q *request) patchType() types.PatchType {
	kind, _, _ := mime.ParseMediaType(q.r.Header.Get("Content-Type")) // on error the type is empty, which Patch rejects
	return types.PatchType(kind)
}

// patched applies the request's patch to an object, which may be nil.
func (q *request) patched(res *kinds.Resource, current kinds.Object, body []byte) (kinds.Object, error) {
	applies := q.patchType() == types.ApplyYAMLPatchType
	if current == nil && (!applies || q.subresource != "") {
		return nil, q.notFound()
	}
	if applies {
		return res.Apply(current, body, q.manager())
	}
	o, strict, err := res.Patch(current, q.patchType(), body)
	if err == nil {
		err = q.checkFields(res, strict)
	}
	if err != nil {
		return nil, err
	}
	return res.Track(current, o, q.manager()), nil
}

func (q *request) manager() kinds.Manager {
	const maxName = 128
	program, _, _ := strings.Cut(q.r.UserAgent(), "/")
	name := cmp.Or(q.param("fieldManager"), program, "unknown")
	return kinds.Manager{Name: oneLine(name[:min(len(name), maxName)]), Subresource: q.subresource, Force: q.flag("force")}
}

// body reads the request's body, and its parameter dryRun.
func (q *request) body() ([]byte, error) {
	if err := q.setDryRun(q.r.URL.Query()["dryRun"]); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(q.r.Body, maxBodyBytes+1))
	if err != nil {
		return nil, apierrors.NewBadRequest("reading the request: " + err.Error())
	}
	if len(body) > maxBodyBytes {
		return nil, apierrors.NewRequestEntityTooLargeError(fmt.Sprintf("limit is %d", maxBodyBytes))
	}
	if strings.HasSuffix(string(q.patchType()), "yaml") {
		return fromYAML(body)
	}
	return body, nil
}

func (q *request) setDryRun(values []string) error {
	for _, value := range values {
		if value != metav1.DryRunAll {
			return apierrors.NewBadRequest(fmt.Sprintf("dryRun is %.40q: the only value is All", value))
		}
		q.dryRun = true
	}
	return nil
}

// decode reads the object in the request's body.
func (q *request) decode(res *kinds.Resource) (kinds.Object, error) {
	body, err := q.body()
	if err != nil {
		return nil, err
	}
	o, strict, err := res.Decode(q.r.Header.Get("Content-Type"), body)
	if err != nil {
		return nil, err
	}
	return o, q.checkFields(res, strict)
}

// checkFields treats unknown and repeated fields as the parameter fieldValidation says.
func (q *request) checkFields(res *kinds.Resource, strict []string) error {
	switch mode := q.param("fieldValidation"); mode {
	case metav1.FieldValidationIgnore:
	case "", metav1.FieldValidationWarn:
		q.warnings = append(q.warnings, strict...)
	case metav1.FieldValidationStrict:
		if len(strict) > 0 {
			return apierrors.NewBadRequest(fmt.Sprintf("%s in version %q cannot be handled as a %[1]s: strict decoding error: %[3]s",
				res.Kind, res.Version, strings.Join(strict, ", ")))
		}
	default:
		return apierrors.NewBadRequest(fmt.Sprintf("fieldValidation is %.40q: write Ignore, Warn or Strict", mode))
	}
	return nil
}

// write stores the object that a revision function computes, and responds with the result.
func (q *request) write(verb string, revise revision) error {
	if err := q.authorize(verb); err != nil {
		return err
	}
	// Require read permission too, because the response contains the object. Otherwise a caller that may only write a Secret
	// could read it with a patch.
	if err := checkRights(q.snap, q.who(), access{q.res, "get", q.namespace, q.name, ""}); err != nil && verb != "create" {
		return err
	}
	var result kinds.Object
	code := http.StatusOK
	err := q.attempt(func() error {
		current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
		if err != nil {
			return err
		}
		if current == nil {
			code = http.StatusCreated
		}
		if current == nil && q.patchType() == types.ApplyYAMLPatchType && q.subresource == "" {
			if err := q.check(access{q.res, "create", q.namespace, q.name, ""}); err != nil {
				return err
			}
		}
		next, err := revise(current)
		if err == nil {
			err = q.checkIdentity(next, current)
		}
		if err == nil {
			result, err = q.save(verb, next, current)
		}
		return err
	})
	if err != nil {
		return err
	}
	return q.send(code, result)
}

// checkIdentity refuses an object that does not match the request's path, or that is based on a stale version.
func (q *request) checkIdentity(next, current kinds.Object) error {
	if next.GetName() != q.name {
		return apierrors.NewBadRequest(fmt.Sprintf("the name of the object (%s) does not match the name on the URL (%s)", next.GetName(), q.name))
	}
	if q.res.Namespaced && cmp.Or(next.GetNamespace(), q.namespace) != q.namespace {
		return apierrors.NewBadRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	next.SetNamespace(q.namespace)
	if current == nil {
		return nil
	}
	return q.checkPreconditions(current, next.GetUID(), next.GetResourceVersion())
}

// checkPreconditions compares an object with the UID and resourceVersion that the client expects; either may be empty. A
// version is stale only if a client-writable field has changed since, not if a derived status has.
func (q *request) checkPreconditions(current kinds.Object, uid types.UID, version string) error {
	if uid != "" && uid != current.GetUID() {
		return q.conflict(fmt.Sprintf("Precondition failed: UID in precondition: %s, UID in object meta: %s", uid, current.GetUID()))
	}
	if version == "" || version == current.GetResourceVersion() {
		return nil
	}
	if index, _, err := kinds.ParseVersion(version); err != nil || index < q.writtenAt() || index > q.snap.Index() {
		return q.conflict("the object has been modified; please apply your changes to the latest version and try again")
	}
	return nil
}

func (q *request) writtenAt() uint64 { return view.WrittenAt(q.snap, q.key()) }
