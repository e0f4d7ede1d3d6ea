package kubeapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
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
	"github.com/steppe-project/steppe/internal/seq"
)

const metaVersion = "meta.k8s.io/v1"

// selection is the part of a collection that a request asks for.
type selection struct {
	res    *kinds.Resource
	labels labels.Selector
	fields fields.Selector
}

// selection parses the request's label and field selectors. If they select a single name, the request is treated as one for
// that object, so that permission for that object alone is enough.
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
			names := strings.Join(seq.SortedKeys(known), ", ")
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

// names returns the names of the objects that might match the selectors, limited to those that the caller may read.
func (q *request) names(reader *view.Reader, s selection) (names []view.Name, err error) {
	err = q.viewing(func() error {
		defer reader.Trim()
		names = reader.Names(q.res, view.Query{Namespace: q.namespace, Fields: s.fields, Labels: s.labels, Visible: q.visible})
		return nil
	})
	return names, err
}

// selected returns an object if it is in a selection, and otherwise nil. The caller must not change it.
func (q *request) selected(reader *view.Reader, s selection, name view.Name) (kinds.Object, error) {
	defer reader.Trim()
	o, err := reader.Shared(q.res, name)
	if err != nil || o == nil || !s.matches(o) || q.concealed(o) {
		return nil, err
	}
	return o, nil
}

// deliverAll sends the selected objects one at a time, each converted by present.
func (q *request) deliverAll(party string, reader *view.Reader, s selection, present func(kinds.Object) any, write func([]byte) error) error {
	names, err := q.names(reader, s)
	for i := 0; i < len(names) && err == nil; i++ {
		err = q.deliver(party, q.item(reader, s, names[i], present), write)
	}
	return err
}

// item returns a function that presents an object if it is in a selection.
func (q *request) item(reader *view.Reader, s selection, name view.Name, present func(kinds.Object) any) func() (any, error) {
	return func() (any, error) {
		o, err := q.selected(reader, s, name)
		if o == nil {
			return nil, err
		}
		return present(o), nil
	}
}

func (q *request) get() error {
	if err := q.authorize("get"); err != nil {
		return err
	}
	out := &output{q: q, code: http.StatusOK}
	return out.finish(q.deliver(q.party, func() (any, error) {
		o, err := q.view().Get(q.res, q.viewName())
		if err != nil {
			return nil, err
		}
		if o == nil || q.concealed(o) {
			return nil, q.notFound()
		}
		return q.present(o), nil
	}, out.line))
}

// beginList writes what comes before the items of a list, and returns a function that makes an item.
func (q *request) beginList(out *bufio.Writer) (present func(kinds.Object) any) {
	const head = `{"kind":%q,"apiVersion":%q,`
	kind, apiVersion := q.res.Kind+"List", q.res.APIVersion()
	switch form := q.form(); {
	case form == "Table":
		columns, row := q.table()
		text, _ := json.Marshal(columns) // cannot fail, because columns hold only strings and numbers
		fmt.Fprintf(out, head+`"columnDefinitions":%s,"rows":[`, form, metaVersion, text)
		return func(o kinds.Object) any { return row(o) }
	case form != "":
		kind, apiVersion = "PartialObjectMetadataList", metaVersion
	case q.res.Custom != nil:
		kind = q.res.Custom.ListKind
	}
	fmt.Fprintf(out, head+`"items":[`, kind, apiVersion)
	return q.present
}

// form returns the response kind that the client asks for, such as Table, or "" for plain objects.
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
		columns, row := q.table()
		return &metav1.Table{
			TypeMeta: metav1.TypeMeta{Kind: "Table", APIVersion: metaVersion}, ListMeta: metav1.ListMeta{ResourceVersion: o.GetResourceVersion()},
			ColumnDefinitions: columns, Rows: []metav1.TableRow{row(o)},
		}
	}
	return metadataOf(o)
}

func metadataOf(o kinds.Object) *metav1.PartialObjectMetadata {
	partial := *meta.AsPartialObjectMetadata(o) // copy, because the result may point into o
	partial.TypeMeta = metav1.TypeMeta{Kind: "PartialObjectMetadata", APIVersion: metaVersion}
	return &partial
}

// table returns the columns of the request's resource, and a function that makes an object's row.
func (q *request) table() ([]metav1.TableColumnDefinition, func(kinds.Object) metav1.TableRow) {
	columns, cells := table.Of(q.res)
	include, now := metav1.IncludeObjectPolicy(q.param("includeObject")), time.Now()
	return columns, func(o kinds.Object) metav1.TableRow {
		row := metav1.TableRow{Cells: cells(o, now)}
		switch include {
		case metav1.IncludeNone:
		case metav1.IncludeObject:
			row.Object.Object = o
		default:
			row.Object.Object = metadataOf(o)
		}
		return row
	}
}
