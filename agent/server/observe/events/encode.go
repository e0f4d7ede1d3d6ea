package events

import (
	"encoding/json"
	"fmt"
	"sync"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// maxEncodedBytes bounds the memory of encodedEvents, in which each event counts as at least minEventBytes.
const maxEncodedBytes, minEventBytes = 4 << 20, 4 << 10

// shownEvent is an event as one subscriber gets it. Unless isMasked is set, all get the same for its key.
type shownEvent struct {
	model.Event
	key      eventKey
	isMasked bool
}

type eventKey struct {
	state.Change
	noPayload bool
}

// bareEvent is an event without its payload.
type bareEvent struct {
	*model.Event
	Payload *struct{} `json:",omitempty"` // shadows Event.Payload
}

func (e *shownEvent) encode() ([]byte, error) {
	if e.key.noPayload {
		return json.Marshal(bareEvent{Event: &e.Event})
	}
	return json.Marshal(&e.Event)
}

// encodedEvents keeps the JSON of recent events, so that each is encoded once for all subscribers.
type encodedEvents struct {
	mu    sync.Mutex
	texts map[eventKey]func() ([]byte, error)
	bytes int
}

func (c *encodedEvents) text(e shownEvent) ([]byte, error) {
	if e.isMasked {
		return e.encode()
	}
	c.mu.Lock()
	if c.bytes > maxEncodedBytes {
		c.texts, c.bytes = nil, 0
	}
	text := c.texts[e.key]
	if text == nil {
		text = sync.OnceValues(func() ([]byte, error) {
			data, err := e.encode()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.bytes += max(len(data), minEventBytes)
			return data, err
		})
		seq.Put(&c.texts, e.key, text)
	}
	c.mu.Unlock()
	return text()
}

// batch returns the JSON of some events of one index.
func (c *encodedEvents) batch(events []shownEvent) ([]byte, error) {
	out := fmt.Appendf(nil, `{"Index":%d,"Events":[`, events[0].Index)
	for i, e := range events {
		text, err := c.text(e)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, text...)
	}
	return append(out, "]}"...), nil
}
