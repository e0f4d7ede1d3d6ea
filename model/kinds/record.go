package kinds

import "strings"

//go:generate go tool msgp -file record.go -tests=false -io=false

// Key identifies an object.
type Key struct {
	Kind      string
	Namespace string `json:",omitempty" msg:",omitempty"`
	Name      string `json:",omitempty" msg:",omitempty"`
}

// String names the object in a message.
func (k Key) String() string {
	text := strings.TrimSpace(k.Kind + " " + k.Name)
	if k.Namespace != "" {
		text += " in " + k.Namespace
	}
	return text
}

// Record is what the cluster remembers of an object's file. The object itself is in its own table.
type Record struct {
	Key Key
	// Set is the set that has applied the object, if its files have named one.
	Set Key
	// Sealed has the object's secrets as files have had them. Each encryption gives another text, so export repeats these.
	Sealed []string `msg:",omitempty"`
	// File is the Name of its File. The record of that file's first block has its Text, with sealed secrets, and all of its Blocks.
	File   string `msg:",omitempty"`
	Text   string `msg:",omitempty"`
	Blocks []Key  `msg:",omitempty"`
	// Texts are the files of a Compose project, whose folder is File.
	Texts []SealedFile `msg:",omitempty"`
}

// SealedFile is a file with its secrets sealed.
type SealedFile struct{ Name, Text string }

// Labels are a node's pool and meta as a block has set them, until the node has stored them.
type Labels struct {
	NodeID string
	Pool   string
	Meta   map[string]string
}

// Part is a piece of a change that is too large for one log entry, until that is committed.
type Part struct {
	Change string
	Number int
	Data   []byte
}
