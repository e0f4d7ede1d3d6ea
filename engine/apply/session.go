package apply

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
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

	mu   sync.Mutex // guards said, which a timed-out conversion may still append to
	said []string
}

func (o *Session) note(format string, args ...any) { o.tell(o.Note, fmt.Sprintf(format, args...)) }
func (o *Session) warn(format string, args ...any) { o.tell(o.Warn, fmt.Sprintf(format, args...)) }

func (o *Session) tell(listener func(string), text string) {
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
