package kubeapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/gorilla/websocket"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
)

// bookmarkEvery is how often a watch sends a bookmark, and checks that its server still has a leader.
const bookmarkEvery = 15 * time.Second

// errRedefined ends a watch whose kind has got another schema or webhook. The client resumes it.
var errRedefined = errors.New("the definition has changed")

// event is a pending watch event. It holds only the object's name, to save memory while it waits for a slow reader.
type event struct {
	kind   watch.EventType
	reader *view.Reader
	name   view.Name
}

// watchLine is an event as clients get it.
type watchLine struct {
	Type   watch.EventType `json:"type"`
	Object any             `json:"object"`
}

// watcher turns applied Raft log entries into the events of one watch request.
type watcher struct {
	request   *request
	selection selection
	replay    *state.Replay
	// reader is the view of the replayed state, or nil. It is kept so that the next entry can reuse its cache.
	reader *view.Reader
	out    *output
}

func (q *request) watch() error {
	s, err := q.selection()
	if err != nil {
		return err
	}
	if err := q.authorize("watch"); err != nil {
		return err
	}
	tables := view.Tables(q.res)
	if tables == nil {
		return apierrors.NewMethodNotSupported(q.res.GroupResource(), "watch")
	}
	from, initial, err := q.watchStart()
	if err != nil && !apierrors.IsResourceExpired(err) {
		return err
	}
	w := &watcher{request: q, selection: s, out: &output{q: q, code: http.StatusOK}}
	serve := func(open context.Context) {
		if err == nil {
			err = q.pass.Hold(func(ctx context.Context) error {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				defer context.AfterFunc(open, cancel)()
				return w.run(ctx, from, initial, tables)
			})
		}
		if errors.Is(err, state.ErrLagged) {
			err = apierrors.NewResourceExpired(fmt.Sprintf("too old resource version: the changes since %s are no longer kept", kinds.Version(from)))
		}
		if err != nil && open.Err() == nil && !errors.Is(err, errRedefined) {
			_ = w.write(watch.Error, q.statusOf(err)) // if this write fails, the watch is ending anyway
		}
	}
	if websocket.IsWebSocketUpgrade(q.r) {
		return q.overSocket(serve)
	}
	serve(q.ctx)
	return nil
}

// watchStart returns the index after which the watch begins, and whether the objects as of then are sent first.
func (q *request) watchStart() (index uint64, initial bool, err error) {
	version := q.param("resourceVersion")
	if q.flag("sendInitialEvents") || version == "" || version == "0" {
		return q.snap.Index(), q.flag("sendInitialEvents") || q.param("sendInitialEvents") == "", nil
	}
	index, partial, err := kinds.ParseVersion(version)
	switch {
	case err != nil:
		return 0, false, apierrors.NewBadRequest(fmt.Sprintf("resourceVersion %.40q is not one that this server has given", version))
	case partial, index > q.snap.Index():
		return 0, false, apierrors.NewResourceExpired("too old resource version: no watch can resume at " + version + ": list the objects again")
	}
	return index, false, nil
}

func (w *watcher) run(ctx context.Context, from uint64, initial bool, tables []state.Table) (err error) {
	if w.replay, err = w.request.cfg.Store.Replay(from, tables...); err != nil {
		return err
	}
	defer w.replay.Close()
	if initial {
		if err := w.sendInitial(ctx); err != nil {
			return err
		}
	}
	var timeout <-chan time.Time
	if seconds, _ := strconv.ParseUint(w.request.param("timeoutSeconds"), 10, 31); seconds > 0 {
		timeout = time.After(time.Duration(seconds) * time.Second)
	}
	tick := time.NewTicker(bookmarkEvery)
	defer tick.Stop()
	for due, last := false, false; ; {
		if err := w.drain(ctx); err != nil {
			return err
		}
		if err := w.finishRound(due || last); err != nil || last {
			return err
		}
		select {
		case <-w.replay.Ready():
			due = false
		case <-tick.C:
			due = true
			// End the watch if this server has lost the leader, so that the client can try another server. Otherwise it would
			// never get another event.
			last = w.request.catchUp() != nil
		case <-timeout:
			last = true
		case <-ctx.Done():
			return nil
		}
	}
}

func (w *watcher) sendInitial(ctx context.Context) error {
	if err := w.out.flush(); err != nil {
		return err
	}
	held := *w.request
	held.ctx = ctx // ctx is cancelled when the caller's token becomes invalid
	added := func(o kinds.Object) any { return watchLine{watch.Added, w.request.present(o)} }
	if err := held.deliverAll(w.request.party+answers.Streams, held.viewOf(w.request.snap), w.selection, added, w.out.line); err != nil {
		return err
	}
	if w.request.flag("sendInitialEvents") {
		return w.bookmark(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return nil
}

// drain sends the events of all entries that this server has applied.
func (w *watcher) drain(ctx context.Context) error {
	for ctx.Err() == nil {
		before := w.replay.Snapshot()
		changes, err := w.replay.Step()
		if len(changes) == 0 {
			if w.replay.Snapshot() != before {
				w.reader = nil
			}
			return err
		}
		// Authorize again for each entry. A token that was deleted before this entry must not see it, and Hold rechecks only once a second.
		if w.request.ctx, err = rpc.Enter(w.request.r.Context(), w.request.cfg.Guard, rpc.HandlerDecides, "", nil); err != nil {
			return err
		}
		earlier := cmp.Or(w.reader, w.request.viewOf(before))
		w.reader = w.request.viewOf(w.replay.Snapshot())
		events, err := w.eventsOf(earlier, w.reader, changes)
		if err != nil {
			return err
		}
		for i, e := range events {
			version := kinds.PartialVersion(changes[0].Index)
			if i == len(events)-1 {
				version = kinds.Version(changes[0].Index)
			}
			if err := w.sendEvent(e, version); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (w *watcher) sendEvent(e event, version string) error {
	return w.request.deliver(w.request.party+answers.Streams, func() (any, error) {
		defer e.reader.Trim()
		o, err := e.reader.Get(w.request.res, e.name)
		if o == nil {
			return nil, err
		}
		o.SetResourceVersion(version)
		return watchLine{e.kind, w.request.present(o)}, nil
	}, w.out.line)
}

// finishRound adds a bookmark event if one is due, and flushes the events to the client. It returns an error if the watch must end.
func (w *watcher) finishRound(due bool) error {
	if w.request.res.Custom != nil && definitionOf(w.replay.Snapshot(), w.request.res) == nil {
		return w.request.unknownResource()
	}
	if now := definitionOf(w.replay.Snapshot(), w.request.res); now != nil && now.Generation > w.request.res.Custom.Generation {
		return errRedefined
	}
	if due {
		if err := w.request.check(access{w.request.res, "watch", w.request.namespace, w.request.name, ""}); err != nil {
			return err
		}
	}
	if due && w.request.flag("allowWatchBookmarks") && w.request.form() != "Table" {
		if err := w.bookmark(nil); err != nil {
			return err
		}
	}
	return w.out.flush()
}

// eventsOf returns the watch events of one log entry, by comparing each affected object before and after it.
func (w *watcher) eventsOf(earlier, later *view.Reader, changes []state.Change) (events []event, err error) {
	for _, name := range view.Touched(w.request.res, earlier, later, changes) {
		if w.request.namespace != "" && name.Namespace != w.request.namespace || w.request.name != "" && name.Name != w.request.name {
			continue
		}
		if err := w.reauthorize(); err != nil {
			return nil, err
		} else if !w.request.visible(name) {
			continue
		}
		err := w.request.viewing(func() error {
			more, err := w.compare(earlier, later, name)
			events = append(events, more...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return events, nil
}

// compare returns the watch events for the change between an object's old and new versions.
func (w *watcher) compare(earlier, later *view.Reader, name view.Name) (events []event, err error) {
	defer earlier.Trim()
	defer later.Trim()
	was, errBefore := earlier.Get(w.request.res, name)
	is, errAfter := later.Get(w.request.res, name)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, err
	}
	had, has := w.wants(was), w.wants(is)
	if had && has && was.GetUID() == is.GetUID() {
		// A new route changes only a workload's job. Without an event, a controller would retry its update with its cached version for ever.
		if differ(was, is) || later.RewrittenSince(earlier, w.request.res.Key(name.Namespace, name.Name)) {
			events = append(events, event{watch.Modified, later, name})
		}
		return events, nil
	}
	if had {
		events = append(events, event{watch.Deleted, earlier, name})
	}
	if has {
		events = append(events, event{watch.Added, later, name})
	}
	return events, nil
}

func (w *watcher) wants(o kinds.Object) bool {
	return o != nil && w.selection.matches(o) && !w.request.concealed(o)
}

// differ compares two versions of an object. It overwrites the resourceVersion of the first.
func differ(was, is kinds.Object) bool {
	was.SetResourceVersion(is.GetResourceVersion())
	a, errA := json.Marshal(was)
	b, errB := json.Marshal(is)
	return errA != nil || errB != nil || !bytes.Equal(a, b)
}

func (w *watcher) bookmark(annotations map[string]string) error {
	o := w.request.res.New()
	o.SetResourceVersion(kinds.Version(w.replay.Snapshot().Index()))
	o.SetAnnotations(annotations)
	return w.write(watch.Bookmark, w.request.present(o))
}

func (w *watcher) write(kind watch.EventType, object any) error {
	return json.NewEncoder(w.out).Encode(watchLine{kind, object})
}
