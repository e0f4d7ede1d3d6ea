package apply

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Session holds what an apply needs from its caller: an API client, standard input, and callbacks for messages.
type Session struct {
	// Client is the API client, with the requesting user's permissions. It is nil if files are only validated.
	Client *api.Client
	// Input is the content of the file "-".
	Input io.Reader
	// Note and Warn, if set, are called with each message as it occurs. The text must be escaped before it is printed to a terminal.
	Note, Warn func(text string)
	// Log, if set, gets the output of builds.
	Log io.Writer
	// Spread is set if the files go to several regions, of which this session has one.
	Spread *Spread

	// parent, if set, gets the messages and the hidden values.
	parent *Session
	mu     sync.Mutex // guards the rest, which a timed-out conversion may still append to
	said   []string
	hidden []string // the values that were sealed
}

func (o *Session) root() *Session { return cmp.Or(o.parent, o) }

func (o *Session) note(format string, args ...any) {
	o.root().tell(o.root().Note, fmt.Sprintf(format, args...))
}

func (o *Session) warn(format string, args ...any) {
	o.root().tell(o.root().Warn, fmt.Sprintf(format, args...))
}

// hide keeps a value out of all that is said from now on.
func (o *Session) hide(value string) {
	o = o.root()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hidden = append(o.hidden, value)
}

func (o *Session) hiddenValues() []string {
	o = o.root()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.hidden
}

func (o *Session) masked(text string) string { return kinds.Without(text, o.hiddenValues()) }

// maskedError returns err, which may be nil, unless it shows a hidden value.
func (o *Session) maskedError(err error) error {
	if err == nil || o.masked(fmt.Sprint(err)) == fmt.Sprint(err) {
		return err
	}
	return model.Errorf(model.CodeOf(err), "%s", o.masked(fmt.Sprint(err)))
}

// showsHidden reports whether a job has a hidden value as text.
func (o *Session) showsHidden(job *model.Job) bool {
	if len(o.hiddenValues()) == 0 {
		return false
	}
	encoded, _ := job.MarshalMsg(nil) // the servers have planned it
	return slices.ContainsFunc(o.hiddenValues(), func(value string) bool { return value != "" && bytes.Contains(encoded, []byte(value)) })
}

func (o *Session) tell(listener func(string), text string) {
	text = o.masked(text)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.said = append(o.said, text)
	if listener != nil {
		listener(text)
	}
}

func (o *Session) transcript() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Join(o.said, "\n")
}

func namespaceOf(o *Session) string {
	if o.Client == nil || o.Client.Config().Namespace == model.AllNamespaces {
		return model.DefaultNamespace
	}
	return cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
}
