package kubeapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/table"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
)

const metaVersion = "meta.k8s.io/v1"

// selection is the part of a collection that a request asks for.
type selection struct {
	res    *kinds.Resource
	labels labels.Selector
	fields fields.Selector
}

// selection reads the request's selectors. A selector of one name makes the request one about that object, for which a
// caller may have a permission that it lacks for others.
func (q *request) selection() (s selection, err error) {
	s.res = q.res
	if s.labels, err = labels.Parse(q.param("labelSelector")); err != nil {
		return s, apierrors.NewBadRequest("labelSelector: " + err.Error())
	}
	if s.fields, err = fields.ParseSelector(q.param("fieldSelector")); err != nil {
		return s, apierrors.NewBadRequest("fieldSelector: " + err.Error())
	}
	known := view.Fields(q.res, q.res.New())
	for _, r := range s.fields.Requirements() {
		if !known.Has(r.Field) {
			names := strings.Join(slices.Sorted(maps.Keys(known)), ", ")
			return s, apierrors.NewBadRequest(fmt.Sprintf("field label not supported: %s; %s have: %s", r.Field, q.res.Plural, names))
		}
	}
	if q.name != "" {
		s.fields = fields.AndSelectors(s.fields, fields.OneTermEqualSelector("metadata.name", q.name))
	}
	q.name, _ = s.fields.RequiresExactMatch("metadata.name")
	return s, nil
}

func (s selection) matches(o kinds.Object) bool {
	return (s.labels.Empty() || s.labels.Matches(labels.Set(o.GetLabels()))) && (s.fields.Empty() || s.fields.Matches(view.Fields(s.res, o)))
}

// selected returns the objects of a selection that the caller may read.
func (q *request) selected(reader *view.Reader, s selection) ([]kinds.Object, error) {
	all, err := reader.List(q.res, view.Query{Namespace: q.namespace, Fields: s.fields, Visible: q.visible})
	return slices.DeleteFunc(all, func(o kinds.Object) bool { return !s.matches(o) || q.concealed(o) }), err
}

func (q *request) get() error {
	if err := q.authorize("get"); err != nil {
		return err
	}
	o, err := q.view().Get(q.res, q.viewName())
	if err != nil {
		return err
	}
	if o == nil || q.concealed(o) {
		return q.notFound()
	}
	return q.send(http.StatusOK, q.present(o))
}

// list answers with the whole collection. Kubernetes lets a server pass over the parameter limit in this way.
func (q *request) list() error {
	s, err := q.selection()
	if err != nil {
		return err
	}
	if err := q.authorize("list"); err != nil {
		return err
	}
	version := kinds.Version(q.snap.Index())
	if q.param("continue") != "" || q.param("resourceVersionMatch") == "Exact" && q.param("resourceVersion") != version {
		return apierrors.NewResourceExpired("only the current state can be listed")
	}
	objects, err := q.selected(q.view(), s)
	if err != nil {
		return err
	}
	head := metav1.List{TypeMeta: metav1.TypeMeta{Kind: q.res.Kind + "List", APIVersion: q.res.APIVersion()}}
	switch form := q.form(); {
	case form == "Table":
		return q.send(http.StatusOK, q.table(objects, version))
	case form != "":
		head.Kind, head.APIVersion = "PartialObjectMetadataList", metaVersion
	case q.res.Custom != nil:
		head.Kind = q.res.Custom.ListKind
	}
	q.begin(http.StatusOK)
	// Each item is encoded by itself, so that a long list is never in memory as text.
	out := bufio.NewWriterSize(q.w, 64<<10)
	fmt.Fprintf(out, `{"kind":%q,"apiVersion":%q,"metadata":{"resourceVersion":%q},"items":[`, head.Kind, head.APIVersion, version)
	encoder := json.NewEncoder(out)
	for i, o := range objects {
		if i > 0 {
			out.WriteByte(',')
		}
		if encoder.Encode(q.present(o)) != nil {
			return nil // the client has gone, or sees that the list is cut short
		}
	}
	out.WriteString("]}\n")
	_ = out.Flush()
	return nil
}

// form returns the kind as which the client wants objects, such as Table, or "" for their own.
func (q *request) form() string {
	for accepted := range strings.SplitSeq(q.r.Header.Get("Accept"), ",") {
		if !strings.Contains(accepted, "json") {
			continue
		}
		_, rest, _ := strings.Cut(accepted, "as=")
		kind, _, _ := strings.Cut(rest, ";")
		if kind == "" || kind == "Table" || strings.HasPrefix(kind, "PartialObjectMetadata") {
			return kind
		}
	}
	return ""
}

// present returns an object in the form that the client wants.
func (q *request) present(o kinds.Object) any {
	switch q.form() {
	case "":
		return o
	case "Table":
		return q.table([]kinds.Object{o}, o.GetResourceVersion())
	}
	return metadataOf(o)
}

func metadataOf(o kinds.Object) *metav1.PartialObjectMetadata {
	partial := *meta.AsPartialObjectMetadata(o) // which may be o's own
	partial.TypeMeta = metav1.TypeMeta{Kind: "PartialObjectMetadata", APIVersion: metaVersion}
	return &partial
}

func (q *request) table(objects []kinds.Object, version string) *metav1.Table {
	t := table.Of(q.res, objects, time.Now())
	t.TypeMeta = metav1.TypeMeta{Kind: "Table", APIVersion: metaVersion}
	t.ResourceVersion = version
	include := metav1.IncludeObjectPolicy(q.param("includeObject"))
	for i, o := range objects {
		switch include {
		case metav1.IncludeNone:
		case metav1.IncludeObject:
			t.Rows[i].Object.Object = o
		default:
			t.Rows[i].Object.Object = metadataOf(o)
		}
	}
	return t
}
