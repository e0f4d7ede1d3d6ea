package backup

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"
)

// A store on a connection answers one call at a time. A call is a request, answered by replies of which all but the
// last have More set. Each is a frame of JSON followed by a frame of data, and a frame begins with its length.

const (
	maxHeaderBytes  = 1 << 20
	objectsPerReply = 1000
	// callTimeout is generous, because it covers a pack on a slow line and the retries of a bucket behind the peer.
	callTimeout = 10 * time.Minute
)

type request struct {
	Op             string
	Name           string
	Offset, Length int64
}

type reply struct {
	Error   string   `json:",omitempty"`
	Kind    string   `json:",omitempty"`
	Objects []Object `json:",omitempty"`
	More    bool     `json:",omitempty"`
}

// errorKinds are the errors that keep their identity across a connection.
var errorKinds = map[string]error{"missing": fs.ErrNotExist, "damaged": ErrDamaged, "no backups": ErrNoBackups}

type remoteError struct {
	text string
	kind error
}

func (e *remoteError) Error() string { return e.text }
func (e *remoteError) Unwrap() error { return e.kind }

func writeMessage(w io.Writer, header any, data []byte) error {
	text, err := json.Marshal(header)
	if err != nil {
		return err
	}
	head := append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
	_, err = w.Write(binary.BigEndian.AppendUint32(head, uint32(len(data))))
	if err == nil && len(data) > 0 {
		_, err = w.Write(data)
	}
	return err
}

// readMessage returns io.EOF only between messages. It uses buffer for the data if that is large enough.
func readMessage(r io.Reader, header any, buffer []byte) ([]byte, error) {
	text, err := readFrame(r, nil, maxHeaderBytes)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, header); err != nil {
		return nil, err
	}
	data, err := readFrame(r, buffer, maxObjectBytes)
	return data, noEOF(err)
}

func readFrame(r io.Reader, buffer []byte, limit uint32) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > limit {
		return nil, fmt.Errorf("a message has %d bytes, and may have %d", size, limit)
	}
	buffer = slices.Grow(buffer[:0], int(size))[:size]
	_, err := io.ReadFull(r, buffer)
	return buffer, noEOF(err)
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Serve answers the calls of a Remote until conn ends. The peer need not be trusted.
func Serve(ctx context.Context, s Store, conn io.ReadWriter) error {
	var buffer []byte
	for {
		var req request
		var err error
		buffer, err = readMessage(conn, &req, buffer)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		objects, data, err := answer(ctx, s, req, buffer)
		if err := writeReplies(conn, objects, data, err); err != nil {
			return err
		}
	}
}

func answer(ctx context.Context, s Store, req request, body []byte) (objects []Object, data []byte, err error) {
	check := checkName
	if req.Op == "list" {
		check = checkPrefix
	}
	if err := check(req.Name); err != nil {
		return nil, nil, err
	}
	switch {
	case req.Op == "put":
		err = s.Put(ctx, req.Name, body)
	case req.Op == "get" && req.Offset >= 0 && req.Offset <= maxObjectBytes && req.Length <= maxObjectBytes:
		data, err = s.Get(ctx, req.Name, req.Offset, req.Length)
	case req.Op == "list":
		objects, err = s.List(ctx, req.Name)
	case req.Op == "delete":
		err = s.Delete(ctx, req.Name)
	default:
		err = fmt.Errorf("the call %.20q of %d bytes from %d is not valid", req.Op, req.Length, req.Offset)
	}
	return objects, data, err
}

func writeReplies(w io.Writer, objects []Object, data []byte, failure error) error {
	if failure != nil {
		r := reply{Error: failure.Error()}
		for kind, err := range errorKinds {
			if errors.Is(failure, err) {
				r.Kind = kind
			}
		}
		return writeMessage(w, r, nil)
	}
	for part := range slices.Chunk(objects, objectsPerReply) {
		if err := writeMessage(w, reply{Objects: part, More: true}, nil); err != nil {
			return err
		}
	}
	return writeMessage(w, reply{}, data)
}

// Remote returns the store that Serve offers at the other end of conn. If conn has a Close method, a call whose
// context ends, or which gets no answer, closes it. Otherwise a call lasts as long as conn blocks.
func Remote(conn io.ReadWriter) Store { return &remoteStore{conn: conn} }

type remoteStore struct {
	mu     sync.Mutex
	conn   io.ReadWriter
	broken error
}

func (s *remoteStore) Put(ctx context.Context, name string, data []byte) error {
	_, _, err := s.call(ctx, request{Op: "put", Name: name}, data)
	return err
}

func (s *remoteStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	_, data, err := s.call(ctx, request{Op: "get", Name: name, Offset: offset, Length: length}, nil)
	return data, err
}

func (s *remoteStore) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, _, err := s.call(ctx, request{Op: "list", Name: prefix}, nil)
	return objects, err
}

func (s *remoteStore) Delete(ctx context.Context, name string) error {
	_, _, err := s.call(ctx, request{Op: "delete", Name: name}, nil)
	return err
}

func (s *remoteStore) call(ctx context.Context, req request, body []byte) ([]Object, []byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := errors.Join(s.broken, ctx.Err()); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout, fmt.Errorf("the machine with the backups has not answered for %s", callTimeout))
	defer cancel()
	defer context.AfterFunc(ctx, s.hangUp)()

	r, data, err := s.exchange(req, body)
	if err != nil {
		s.broken = errors.Join(context.Cause(ctx), err)
		return nil, nil, s.broken
	}
	if r.Error != "" {
		return nil, nil, &remoteError{text: r.Error, kind: errorKinds[r.Kind]}
	}
	return r.Objects, data, nil
}

func (s *remoteStore) hangUp() {
	switch conn := s.conn.(type) {
	case io.Closer:
		_ = conn.Close()
	case interface{ Close() }:
		conn.Close()
	}
}

// exchange returns the last reply to a request, with the objects of all replies.
func (s *remoteStore) exchange(req request, body []byte) (reply, []byte, error) {
	// A stream that its peer has ended fails writes with io.EOF, and reading says why.
	if err := writeMessage(s.conn, req, body); err != nil && !errors.Is(err, io.EOF) {
		return reply{}, nil, err
	}
	var objects []Object
	for len(objects) <= maxListed {
		var r reply
		data, err := readMessage(s.conn, &r, nil)
		if err != nil {
			return r, nil, noEOF(err)
		}
		if !r.More {
			r.Objects = objects
			return r, data, nil
		}
		for _, o := range r.Objects {
			if len(o.Name) > 4*maxNameBytes {
				return r, nil, fmt.Errorf("the listed name %.80q is too long", o.Name)
			}
		}
		objects = append(objects, r.Objects...)
	}
	return reply{}, nil, errTooMany
}
