package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

// memoryStore is a Store whose objects tests can alter, and whose calls they can fail.
type memoryStore struct {
	mu      sync.Mutex
	objects map[string][]byte
	// before may refuse a call.
	before func(op, name string) error
	gets   int
}

func newMemory() *memoryStore { return &memoryStore{objects: map[string][]byte{}} }

func (m *memoryStore) clone() *memoryStore { return &memoryStore{objects: maps.Clone(m.objects)} }

func (m *memoryStore) do(op, name string, action func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.before != nil {
		if err := m.before(op, name); err != nil {
			return err
		}
	}
	action()
	return nil
}

func (m *memoryStore) Put(_ context.Context, name string, data []byte) error {
	return m.do("put", name, func() { m.objects[name] = bytes.Clone(data) })
}

func (m *memoryStore) Get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	var data []byte
	var ok bool
	if err := m.do("get", name, func() { data, ok = m.objects[name]; m.gets++ }); err != nil {
		return nil, err
	}
	if !ok {
		return nil, fs.ErrNotExist
	}
	data = data[min(offset, int64(len(data))):]
	if length >= 0 {
		data = data[:min(length, int64(len(data)))]
	}
	return data, nil
}

func (m *memoryStore) List(_ context.Context, prefix string) (objects []Object, err error) {
	err = m.do("list", prefix, func() {
		for _, name := range m.names(prefix) {
			objects = append(objects, Object{name, int64(len(m.objects[name]))})
		}
	})
	return objects, err
}

func (m *memoryStore) Delete(_ context.Context, name string) error {
	return m.do("delete", name, func() { delete(m.objects, name) })
}

func (m *memoryStore) names(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.objects)), func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

func (m *memoryStore) size() (sum int) {
	for _, data := range m.objects {
		sum += len(data)
	}
	return sum
}

// flip changes one byte of an object.
func (m *memoryStore) flip(name string, at int) {
	m.objects[name] = bytes.Clone(m.objects[name])
	m.objects[name][at] ^= 1
}

var errCrash = errors.New("crash")

// crashAt fails the change with the given number, and every call after it.
func (m *memoryStore) crashAt(step int) {
	m.before = func(op, _ string) error {
		if op == "put" || op == "delete" {
			step--
		}
		if step < 0 {
			return errCrash
		}
		return nil
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(fmt.Sprint(err), part) {
			t.Fatalf("got the error %v, want one with %q", err, part)
		}
	}
}
