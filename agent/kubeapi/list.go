package kubeapi

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/fsm/state"
)

// maxPaged is the size from which a collection is sent whole, as Kubernetes permits. Each page has to find all names again.
const maxPaged = 20_000

// position is the place in a list at which its next page begins. Index is that of the first page's state, or 0 for the current one.
type position struct {
	Index uint64
	Next  view.Name
}

func (p position) token() string { return base64.RawURLEncoding.EncodeToString(jsontree.Encode(p)) }

// seek returns the state that the request asks for, and the first name to list. No server keeps anything for a paged
// list: an earlier state is rebuilt from the change feed.
func (q *request) seek() (*state.Snapshot, view.Name, error) {
	var p position
	if token := q.param("continue"); token != "" {
		if text, err := base64.RawURLEncoding.DecodeString(token); err != nil || json.Unmarshal(text, &p) != nil {
			return nil, p.Next, apierrors.NewBadRequest("continue is not a token that this server has given")
		}
	} else if q.param("resourceVersionMatch") == "Exact" {
		p.Index, _, _ = kinds.ParseVersion(q.param("resourceVersion"))
	}
	if p.Index == 0 || p.Index == q.snap.Index() {
		return q.snap, p.Next, nil
	}
	if tables := view.Tables(q.res); p.Index < q.snap.Index() && tables != nil {
		if replay, err := q.cfg.Store.Replay(p.Index, tables...); err == nil {
			defer replay.Close()
			return replay.Snapshot(), p.Next, nil
		}
	}
	expired := apierrors.NewResourceExpired("the list's state is no longer kept: list again, or go on in the current state with this answer's token")
	expired.ErrStatus.Continue = position{Next: p.Next}.token()
	return nil, p.Next, expired
}

// isPaged reports whether a collection of some size is sent in pages. Events are not: finding their names means building them all.
func (q *request) isPaged(size int) bool {
	return size <= maxPaged && view.Tables(q.res) != nil && q.res.Kind != "Event"
}

// list responds with a collection, or a page of it.
func (q *request) list() error {
	s, err := q.selection()
	if err == nil {
		err = q.authorize("list")
	}
	if err != nil {
		return err
	}
	snap, first, err := q.seek()
	if err != nil {
		return err
	}
	reader := q.view()
	if snap != q.snap {
		reader = q.viewOf(snap)
	}
	names, err := q.names(reader, s)
	if err != nil {
		return err
	}
	room, _ := strconv.Atoi(q.param("limit"))
	if room <= 0 || q.param("resourceVersion") == "0" || !q.isPaged(len(names)) {
		room = len(names)
	}
	names = slices.DeleteFunc(names, func(n view.Name) bool {
		return cmp.Or(cmp.Compare(n.Namespace, first.Namespace), cmp.Compare(n.Name, first.Name)) < 0
	})
	out := &output{q: q, code: http.StatusOK}
	buffer := bufio.NewWriterSize(out, 64<<10)
	present, separator := q.beginList(buffer), ""
	write := func(text []byte) error {
		buffer.WriteString(separator)
		separator = ",\n"
		room--
		_, err := buffer.Write(text)
		return err
	}
	whole := q.form() == "" && s.fields.Empty()
	for ; room > 0 && len(names) > 0; names = names[1:] {
		var cached *encodedItem
		if whole {
			cached, err = q.cachedItem(reader, names[0])
		}
		if err == nil && cached == nil {
			err = q.deliver(q.party, q.item(reader, s, names[0], present), write)
		} else if err == nil && s.labels.Matches(cached.labels) {
			err = write(cached.text)
		}
		if err != nil {
			return out.finish(err)
		}
	}
	meta := metav1.ListMeta{ResourceVersion: kinds.Version(snap.Index())}
	if len(names) > 0 {
		meta.Continue = position{snap.Index(), names[0]}.token()
		if s.labels.Empty() && s.fields.Empty() {
			meta.RemainingItemCount = new(int64(len(names)))
		}
	}
	fmt.Fprintf(buffer, "],\"metadata\":%s}\n", jsontree.Encode(meta))
	return out.finish(buffer.Flush())
}
