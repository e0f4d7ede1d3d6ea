package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxSameReads limits how many reads of one object a team has in progress, since each may fetch a copy before its size is known.
	maxSameReads = 4
	// readTurn is how long such a read keeps the next ones waiting. A slower one waits for a node or a leader, and holds little.
	readTurn = 2 * time.Second
	// pieceBytes is how much of an answer a client must read within StreamWriteLimit.
	pieceBytes = 256 << 10
	// downloadBytes is about what the streams between a node's disk and a slow client queue up.
	downloadBytes = 4 << 20
)

// answer runs a handler and sends its result. A read is run again if its result had to be dropped for lack of memory.
func (q *request) answer(h Handler) error {
	if q.route.downloads && q.r.Method == http.MethodGet {
		release, err := q.beginDownload()
		if err != nil {
			return err
		}
		defer release()
	}
	mayRepeat := q.r.Method == http.MethodGet && q.r.ContentLength == 0
	if !mayRepeat || q.route.Stream || q.route.downloads {
		out, err := q.run(h)
		if err != nil {
			return err
		}
		return q.writeJSON(out)
	}
	params := q.r.URL.Query()
	object := q.r.URL.Path + " " + params.Get("region") + " " + strconv.FormatBool(params.Has("stale"))
	if index, _ := strconv.ParseUint(params.Get("index"), 10, 64); index > 0 { // run reports a bad index
		object = "" // a blocking query waits for minutes
	}
	return q.read(object, func(team string) (answers.Answer, error) {
		out, err := q.run(h)
		if err != nil {
			return answers.Answer{}, err
		}
		q.repeated = true
		return q.encode(team, out)
	})
}

// read sends what produce returns, which may be called twice. Reads of one object take turns, unless that is "".
func (q *request) read(object string, produce func(team string) (answers.Answer, error)) error {
	ctx, team := q.r.Context(), q.team()
	return q.tooBusy(q.s.memory.Deliver(ctx, team, answers.Patience, func() (answers.Answer, error) {
		if object == "" {
			return produce(team)
		}
		unlock, err := q.s.reads.Share(ctx, [2]string{team, object})
		if err != nil {
			return answers.Answer{}, err
		}
		endTurn := sync.OnceFunc(unlock)
		defer endTurn()
		defer time.AfterFunc(readTurn, endTurn).Stop()
		return produce(team)
	}))
}

// beginDownload waits for the memory that streaming a file takes.
func (q *request) beginDownload() (release func(), err error) {
	release, err = q.s.memory.Take(q.r.Context(), q.team()+answers.Downloads, answers.Patience, downloadBytes)
	return release, q.tooBusy(err)
}

// tooBusy gives answers.ErrBusy its status.
func (q *request) tooBusy(err error) error {
	if err != answers.ErrBusy {
		return err
	}
	q.w.Header().Set("Retry-After", "1")
	return &statusError{http.StatusTooManyRequests, "Too many requests: " + err.Error()}
}

// team returns whose share of the memory for answers the request takes. All callers without a known token count as one.
func (q *request) team() string {
	if who := q.s.peek(q.token()); who != nil {
		return answers.Party(who, cmp.Or(q.query.Namespace, q.param("namespace"), model.DefaultNamespace))
	}
	return ""
}

// writeJSON sends a value. It waits for memory as long as the client does, because a refusal would deny a write that was made.
func (q *request) writeJSON(v any) error {
	team := q.team()
	return q.s.memory.Deliver(q.r.Context(), team, 0, func() (answers.Answer, error) { return q.encode(team, v) })
}

func (q *request) encode(team string, v any) (answers.Answer, error) {
	pretty, _ := q.flag("pretty")
	return q.s.memory.Encode(q.r.Context(), team, func() (answers.Answer, error) {
		if list := reflect.ValueOf(v); !pretty && isLongList(list) {
			first, err := marshal(list.Slice(0, listPiece).Interface(), false)
			return answers.Answer{Bytes: len(first) * (list.Len() / listPiece), Send: func() error { return q.writeLongList(list, first) }}, err
		}
		text, err := marshal(v, pretty)
		return answers.Text(text, func(text []byte) error {
			q.jsonHeaders()
			return q.write(text)
		}), err
	})
}

func marshal(v any, pretty bool) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if pretty {
		enc.SetIndent("", "    ")
	}
	if err := enc.Encode(v); err != nil {
		return nil, model.Errorf(model.CodeInternal, "encoding the answer: %w", err)
	}
	if pretty {
		return b.Bytes(), nil
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// write sends a part of the body. It returns errDone if the client is gone, or has stopped reading.
func (q *request) write(text []byte) error {
	control := http.NewResponseController(q.w)
	for piece := range slices.Chunk(text, pieceBytes) {
		_ = control.SetWriteDeadline(time.Now().Add(StreamWriteLimit)) // if the client is gone, Write fails too
		if _, err := q.w.Write(piece); err != nil {
			return errDone
		}
	}
	return nil
}

func (q *request) jsonHeaders() {
	q.w.Header().Set("Content-Type", "application/json")
	// The web console sets its polling rate from this header. Its own measurement would include network and browser delays.
	q.w.Header().Set("Server-Timing", "total;dur="+strconv.FormatInt(time.Since(q.began).Milliseconds(), 10))
}

// A list of more than longList entries is encoded and sent listPiece entries at a time.
const (
	longList  = 2000
	listPiece = 250
)

// isLongList reports whether a value is a list that should be sent in pieces. Byte slices and named types are excluded, because
// their JSON need not be a list.
func isLongList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Len() > longList && v.Type().Name() == "" && v.Type().Elem().Kind() != reflect.Uint8
}

// writeLongList sends a list in pieces, of which the first is given. The client can start decoding early, and the whole response
// is never buffered.
func (q *request) writeLongList(list reflect.Value, piece []byte) error {
	q.jsonHeaders()
	for from := listPiece; from < list.Len(); from += listPiece {
		err := q.write(bytes.TrimSuffix(piece, []byte("]")))
		if err != nil {
			return err
		}
		if piece, err = marshal(list.Slice(from, min(from+listPiece, list.Len())).Interface(), false); err != nil {
			q.s.cfg.Logger.Error("cannot encode an answer", "path", q.loggedPath(), "error", err)
			return errBroken
		}
		piece[0] = ',' // replace the opening bracket, so that the pieces form one array
	}
	return q.write(piece)
}
