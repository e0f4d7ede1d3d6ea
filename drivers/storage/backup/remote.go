package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// This file implements a Store over a connection. Each call is one request, answered by one or more replies; all but the last
// have More set. Every message is a frame of JSON followed by a frame of data, and each frame begins with its length.
//
// Replies repeat the ID of their request, so reads may overtake each other.

const (
	maxHeaderBytes  = 1 << 20
	objectsPerReply = 1000
	// callTimeout is long enough to transfer a pack file over a slow connection. It does not apply to calls from a node to the
	// leader, which wait for as long as the leader keeps retrying the bucket.
	callTimeout = 10 * time.Minute
)

type request struct {
	ID             uint64 `json:",omitempty"`
	Op             string
	Name           string
	Offset, Length int64
}

type reply struct {
	ID      uint64   `json:",omitempty"`
	Error   string   `json:",omitempty"`
	Kind    string   `json:",omitempty"`
	Objects []Object `json:",omitempty"`
	More    bool     `json:",omitempty"`
}

// errorKinds are the errors that errors.Is still matches after they were sent over a connection.
var errorKinds = map[string]error{"missing": fs.ErrNotExist, "damaged": ErrDamaged, "no backups": ErrNoBackups, "full": syscall.ENOSPC}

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
	return data, tree.Truncated(err)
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
	if cap(buffer) < int(size) {
		buffer = newBuffer(int64(size))
	}
	buffer = buffer[:size]
	_, err := io.ReadFull(r, buffer)
	return buffer, tree.Truncated(err)
}

// Serve answers the calls of a Remote until conn ends. The peer need not be trusted.
func Serve(ctx context.Context, s Store, conn io.ReadWriter) error {
	ctx, cancel := context.WithCancel(ctx)
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	defer reads.Wait() // errors are ignored: a failed write also fails the next read
	defer cancel()
	var writing sync.Mutex
	respond := func(req request, body []byte) error {
		objects, data, err := answer(ctx, s, req, body)
		defer recycle(data)
		writing.Lock()
		defer writing.Unlock()
		return writeReplies(conn, req.ID, objects, data, err)
	}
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
		if req.Op == "get" {
			reads.Go(func() error { return respond(req, nil) })
		} else if err := respond(req, buffer); err != nil {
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

func writeReplies(w io.Writer, id uint64, objects []Object, data []byte, failure error) error {
	if failure != nil {
		r := reply{ID: id, Error: failure.Error()}
		for kind, err := range errorKinds {
			if errors.Is(failure, err) {
				r.Kind = kind
			}
		}
		return writeMessage(w, r, nil)
	}
	for part := range slices.Chunk(objects, objectsPerReply) {
		if err := writeMessage(w, reply{ID: id, Objects: part, More: true}, nil); err != nil {
			return err
		}
	}
	return writeMessage(w, reply{ID: id}, data)
}

// Remote returns a client for the store that Serve offers at the other end of conn. It reads from conn only while a request is
// unanswered. If conn has a Close method, it is closed when a call times out, or when a call's context ends while its data is
// being sent.
func Remote(conn io.ReadWriter) Store { return &remoteStore{conn: conn} }

type remoteStore struct {
	conn    io.ReadWriter
	writing sync.Mutex

	mu      sync.Mutex
	lastID  uint64
	pending []*remoteCall // in the order of their requests
	broken  error
}

// remoteCall is a call in progress. Its result is valid once done is closed.
type remoteCall struct {
	id      uint64
	done    chan struct{}
	objects []Object
	data    []byte
	err     error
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
	timeout := time.AfterFunc(callTimeout, func() {
		s.hangUp(fmt.Errorf("the machine with the backups has not answered for %s", callTimeout))
	})
	defer timeout.Stop()
	c, err := s.send(ctx, req, body)
	if err != nil {
		return nil, nil, err
	}
	select {
	case <-c.done:
		return c.objects, c.data, c.err
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
}

func (s *remoteStore) send(ctx context.Context, req request, body []byte) (*remoteCall, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	c, err := s.expect()
	if err != nil {
		return nil, err
	}
	if len(body) > 0 {
		defer context.AfterFunc(ctx, func() { s.hangUp(context.Cause(ctx)) })()
	}
	req.ID = c.id
	// Writing to a stream that the peer has closed fails with io.EOF. Ignore that, because the next read returns the real cause.
	if err := writeMessage(s.conn, req, body); err != nil && !errors.Is(err, io.EOF) {
		s.fail(err)
	}
	return c, nil
}

// expect adds a pending call.
func (s *remoteStore) expect() (*remoteCall, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken != nil {
		return nil, s.broken
	}
	s.lastID++
	c := &remoteCall{id: s.lastID, done: make(chan struct{})}
	s.pending = append(s.pending, c)
	if len(s.pending) == 1 {
		go s.receive()
	}
	return c, nil
}

// receive runs until no call is pending, or the connection ends.
func (s *remoteStore) receive() {
	for more := true; more; {
		r, data, err := s.readReplies()
		if err == nil {
			more, err = s.deliver(r, data)
		}
		if err != nil {
			s.fail(err)
			return
		}
	}
}

// deliver ends the call that a reply is for, and reports whether others are pending.
func (s *remoteStore) deliver(r reply, data []byte) (more bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.pending, func(c *remoteCall) bool { return r.ID == c.id })
	if i < 0 {
		return false, errors.New("the machine with the backups has answered a request that was not made")
	}
	c := s.pending[i]
	s.pending = slices.Delete(s.pending, i, i+1)
	c.objects, c.data = r.Objects, data
	if r.Error != "" {
		c.err = &remoteError{text: r.Error, kind: errorKinds[r.Kind]}
	}
	close(c.done)
	return len(s.pending) > 0, nil
}

// fail ends all pending and later calls.
func (s *remoteStore) fail(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = cmp.Or(s.broken, cause)
	for _, c := range s.pending {
		c.err = s.broken
		close(c.done)
	}
	s.pending = nil
}

func (s *remoteStore) hangUp(cause error) {
	switch conn := s.conn.(type) {
	case io.Closer:
		s.fail(cause)
		_ = conn.Close()
	case interface{ Close() }:
		s.fail(cause)
		conn.Close()
	}
}

// readReplies returns the last reply to one request, with the objects of all of its replies.
func (s *remoteStore) readReplies() (reply, []byte, error) {
	var objects []Object
	for len(objects) <= maxListed {
		var r reply
		data, err := readMessage(s.conn, &r, nil)
		if err != nil {
			return r, nil, tree.Truncated(err)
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
