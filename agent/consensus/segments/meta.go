package segments

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
)

// metaFile is the name of a log's meta file.
const metaFile = "meta"

// metaHead starts the file and names its format. The checksum of the body follows it.
const metaHead = "steppe-log 1 "

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// meta stores the list of segments, the term and the vote in a small file that is replaced atomically. It
// implements raft-wal's types.MetaStore. The default implementation uses bbolt, which has no page checksums and
// crashes when it writes to a damaged file.
type meta struct {
	path  string
	files *files

	mu  sync.Mutex
	now content
}

// content is the JSON body of the meta file.
type content struct {
	State  types.PersistentState
	Stable map[string][]byte
}

// openMeta reads the file at path, if there is one.
func openMeta(path string, files *files) (*meta, error) {
	m := &meta{path: path, files: files}
	data, err := durable.ReadFile(path)
	if err != nil || data == nil {
		return m, err
	}
	if m.now, err = decode(data); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", path, err, checksum.ErrDamaged)
	}
	return m, nil
}

func decode(data []byte) (content, error) {
	var c content
	head, body, ok := bytes.Cut(data, []byte("\n"))
	sum, known := strings.CutPrefix(string(head), metaHead)
	if !ok || !known || sum != sumOf(body) {
		return c, errors.New("its checksum is wrong")
	}
	return c, json.Unmarshal(body, &c)
}

func sumOf(body []byte) string { return fmt.Sprintf("%08x", crc32.Checksum(body, castagnoli)) }

// put writes c durably, and only then makes it the current content.
func (m *meta) put(c content) error {
	body, err := json.Marshal(c)
	if err != nil {
		return err
	}
	data := append([]byte(metaHead+sumOf(body)+"\n"), body...)
	err = durable.WriteFile(m.path, data, fileMode)
	if durable.OutOfSpace(err) {
		if spareErr := m.files.spares.use(spareMeta, m.path, data); !errors.Is(spareErr, os.ErrNotExist) {
			err = spareErr
		}
	}
	if err != nil {
		return err
	}
	m.now = c
	return nil
}

// fresh reports whether the meta file has never been written.
func (m *meta) fresh() bool {
	_, err := os.Stat(m.path)
	return os.IsNotExist(err)
}

// state returns a copy of the stored segment list.
func (m *meta) state() types.PersistentState {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.now.State
	s.Segments = slices.Clone(s.Segments)
	return s
}

// Load implements types.MetaStore. It does no I/O, because openMeta has already read the file.
func (m *meta) Load(string) (types.PersistentState, error) { return m.state(), nil }

// CommitState implements types.MetaStore.
func (m *meta) CommitState(s types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.files.note(m.put(content{s, m.now.Stable}))
}

// GetStable implements types.MetaStore.
func (m *meta) GetStable(key []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.Clone(m.now.Stable[string(key)]), nil
}

// SetStable implements types.MetaStore.
func (m *meta) SetStable(key, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	stable := maps.Clone(m.now.Stable)
	seq.Put(&stable, string(key), bytes.Clone(value))
	return m.put(content{m.now.State, stable})
}

// Close implements types.MetaStore. It does nothing: the file is never kept open, and the meta store must stay
// usable when raft-wal is closed and reopened.
func (m *meta) Close() error { return nil }
