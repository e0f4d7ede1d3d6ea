package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/model"
)

// Kind identifies a command type. The numbers are part of the log format and are never reused.
type Kind uint16

// Command is an encoded command. Body is the msgpack form of the struct that Kind names. RequestID, if set, makes
// the command idempotent: a second one with the same ID gets the first one's outcome.
type Command struct {
	Kind      Kind
	RequestID string
	Body      []byte

	// Author is who asked for the command, and Reason why. Both are empty for the cluster's own commands. They
	// reach only the change feed, not the state.
	Author, Reason string

	// Apart, if set, is a key that keeps commands in separate log entries: two commands with the same key never
	// share one. It is not encoded in the entry.
	Apart string
}

// Size returns the bytes of the command's content.
func (c *Command) Size() int { return len(c.RequestID) + len(c.Body) + len(c.Author) + len(c.Reason) }

// exclusive is implemented by commands that write a row with check-and-set semantics. Commands in one entry share its
// index, so two writes of the same row would get the same ModifyIndex, and a later check could not tell them
// apart.
type exclusive interface{ apart() string }

func (c *RegisterJob) apart() string {
	if c.Job == nil {
		return "" // apply rejects a command without a job
	}
	return "job " + c.Job.Namespace + " " + c.Job.ID
}
func (c *DeregisterJob) apart() string   { return "job " + c.Namespace + " " + c.ID }
func (c *RevertJob) apart() string       { return "job " + c.Namespace + " " + c.ID }
func (c *ScaleJob) apart() string        { return "job " + c.Namespace + " " + c.ID }
func (c *SchedulerConfig) apart() string { return "scheduler" }
func (c *AutopilotConfig) apart() string { return "autopilot" }
func (c *FeatureLevel) apart() string    { return "feature" }

// Body is a command's content: one of this package's command structs.
type Body interface {
	msgp.Marshaler
	command
}

// NewCommand encodes a command. It fails when a value in it has no msgpack form.
func NewCommand(body Body) (Command, error) {
	if KindOf(body) == 0 { // an unknown kind in the log would halt every server
		return Command{}, model.Errorf(model.CodeInternal, "command %T is missing from the table of kinds", body)
	}
	b, err := body.MarshalMsg(nil)
	if err != nil {
		return Command{}, model.Errorf(model.CodeInvalid, "command %d cannot be encoded: %w", KindOf(body), err)
	}
	c := Command{Kind: KindOf(body), Body: b}
	if a, ok := body.(exclusive); ok {
		c.Apart = a.apart()
	}
	return c, nil
}

// Entry is one replicated log entry. Its commands are committed together, but each succeeds or fails on its own.
// The leader sets Time (Unix nanoseconds) before proposing the entry.
type Entry struct {
	Index    uint64
	Term     uint64
	Time     int64
	Commands []Command
}

// FirstError returns the error of the first command that has failed, or nil.
func FirstError(outcomes []Outcome) error {
	for _, out := range outcomes {
		if out.Err != nil {
			return out.Err
		}
	}
	return nil
}

// Outcome is the result of one command: the index it was applied at, and either a value of the command's
// documented result type or an error.
type Outcome struct {
	Index uint64
	Value any
	Err   error
}

// FatalError is the error for an entry or snapshot that this server cannot apply, most likely because a newer
// version wrote it. Skipping it would make this server's state diverge, so the caller must stop the server and
// show the message.
type FatalError struct{ Reason string }

// Error returns the reason.
func (e *FatalError) Error() string { return e.Reason }

// Fatal reports whether err is or wraps a FatalError.
func Fatal(err error) bool {
	var f *FatalError
	return errors.As(err, &f)
}

// entryFormat is the first byte of an encoded entry. A reader refuses higher
// ones. What follows in format 1: time (8 bytes, big endian), number of
// commands, and for each command kind, length and bytes of the request id,
// length and bytes of the body (numbers as uvarint). In format 2, which only an
// entry with an author has, each command ends with its author and its reason.
const (
	plainFormat = 1
	entryFormat = 2
)

// Limits of an entry. No server writes an entry that exceeds them.
const (
	// MaxEntryBytes bounds an encoded entry. A plan of 1,000 placements takes
	// about 200 KB; a job with a maximal template a few MB.
	MaxEntryBytes = 64 << 20
	// MaxEntryCommands bounds the commands in one entry. Group commit reaches its byte limit long before this.
	MaxEntryCommands = 1 << 16
	// MaxRequestIDBytes bounds the length of a request ID, because IDs are stored in the state.
	MaxRequestIDBytes = 128
)

// EncodeEntry writes the entry that carries commands, stamped with time (unix
// nanoseconds). It fails when a limit is exceeded.
func EncodeEntry(time int64, commands []Command) ([]byte, error) {
	if len(commands) == 0 || len(commands) > MaxEntryCommands {
		return nil, model.Errorf(model.CodeInvalid, "an entry has 1 to %d commands, not %d", MaxEntryCommands, len(commands))
	}
	size := 1 + 8 + binary.MaxVarintLen64
	format := byte(plainFormat)
	for i := range commands {
		if commands[i].Author != "" {
			format = entryFormat
		}
		size += 5*binary.MaxVarintLen64 + commands[i].Size()
		if len(commands[i].RequestID) > MaxRequestIDBytes {
			return nil, model.Errorf(model.CodeInvalid, "a request id has at most %d bytes", MaxRequestIDBytes)
		}
	}
	if size > MaxEntryBytes {
		return nil, model.Errorf(model.CodeInvalid, "an entry has at most %d bytes, not %d", MaxEntryBytes, size)
	}
	b := make([]byte, 0, size)
	b = append(b, format)
	b = binary.BigEndian.AppendUint64(b, uint64(time))
	b = binary.AppendUvarint(b, uint64(len(commands)))
	for i := range commands {
		c := &commands[i]
		b = binary.AppendUvarint(b, uint64(c.Kind))
		b = binary.AppendUvarint(b, uint64(len(c.RequestID)))
		b = append(b, c.RequestID...)
		b = binary.AppendUvarint(b, uint64(len(c.Body)))
		b = append(b, c.Body...)
		if format == entryFormat {
			b = append(binary.AppendUvarint(b, uint64(len(c.Author))), c.Author...)
			b = append(binary.AppendUvarint(b, uint64(len(c.Reason))), c.Reason...)
		}
	}
	return b, nil
}

// DecodeEntry decodes an entry. The commands' bodies alias data, which must not change afterwards. A FatalError
// means that a newer version wrote the entry, and any other error that it is damaged.
func DecodeEntry(index, term uint64, data []byte) (Entry, error) {
	if len(data) == 0 || len(data) > MaxEntryBytes {
		return Entry{}, fmt.Errorf("log entry %d has %d bytes, not 1 to %d", index, len(data), MaxEntryBytes)
	}
	if data[0] > entryFormat {
		return Entry{}, &FatalError{fmt.Sprintf("log entry %d was written by a newer version of steppe (entry format %d; "+
			"this version reads up to %d): upgrade this server", index, data[0], entryFormat)}
	}
	r := entryReader{data: data[1:]}
	e := Entry{Index: index, Term: term, Time: r.int64()}
	count := r.uvarint(MaxEntryCommands)
	for i := uint64(0); i < count && !r.bad; i++ {
		c := Command{
			Kind:      Kind(r.uvarint(1<<16 - 1)),
			RequestID: string(r.bytes(MaxRequestIDBytes)),
			Body:      r.bytes(MaxEntryBytes),
		}
		if data[0] == entryFormat {
			c.Author = string(r.bytes(MaxEntryBytes))
			c.Reason = string(r.bytes(MaxEntryBytes))
		}
		e.Commands = append(e.Commands, c)
	}
	if r.bad || data[0] == 0 || len(r.data) > 0 || count == 0 {
		return Entry{}, fmt.Errorf("log entry %d is damaged", index)
	}
	return e, nil
}

// entryReader reads the fields of an entry. After the first error, bad stays set.
type entryReader struct {
	data []byte
	bad  bool
}

func (r *entryReader) int64() int64 {
	if len(r.data) < 8 {
		r.bad = true
		return 0
	}
	v := binary.BigEndian.Uint64(r.data)
	r.data = r.data[8:]
	return int64(v)
}

func (r *entryReader) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 || v > limit {
		r.bad = true
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *entryReader) bytes(limit uint64) []byte {
	n := r.uvarint(limit)
	if r.bad || n > uint64(len(r.data)) {
		r.bad = true
		return nil
	}
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}
