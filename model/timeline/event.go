package timeline

//go:generate go tool msgp -file event.go -o codec_gen.go -tests=false -io=false

// Event is one thing that happened, or several alike that were folded into one. Times are unix nanoseconds.
type Event struct {
	Time int64
	// Index is the log index of the change, or 0 for what a server has observed by itself, such as an election.
	Index uint64 `msg:",omitempty" json:",omitempty"`
	Kind  string
	// Problem marks what went wrong.
	Problem bool `msg:",omitempty" json:",omitempty"`

	// Namespace is empty for an event of a node or of the cluster.
	Namespace   string `msg:",omitempty" json:",omitempty"`
	NamespaceID string `msg:",omitempty" json:"-"`
	App         string `msg:",omitempty" json:",omitempty"`
	Job         string `msg:",omitempty" json:",omitempty"`
	// Node is the node's name.
	Node    string `msg:",omitempty" json:",omitempty"`
	NodeID  string `msg:",omitempty" json:",omitempty"`
	AllocID string `msg:",omitempty" json:",omitempty"`
	Task    string `msg:",omitempty" json:",omitempty"`
	// Object is the path of a variable or the name of a volume.
	Object string `msg:",omitempty" json:",omitempty"`

	// Author is who asked for the change, and Reason what they gave as the reason. Both are empty for what the cluster did.
	Author string `msg:",omitempty" json:",omitempty"`
	Reason string `msg:",omitempty" json:",omitempty"`
	// Subject and Text make a sentence, such as "web[1] on w2" and "ran out of memory".
	Subject string
	Text    string
	// Output has the last lines of a task that crashed.
	Output string `msg:",omitempty" json:",omitempty"`
	// Hit lists the apps that had instances on the node, as NAMESPACE/APP. Answers leave it out.
	Hit []string `msg:",omitempty" json:"-"`

	// These are set in a folded event: how many events it stands for, of how many instances, and the time of the last. Its
	// Node, AllocID, Task and Output are those of the last too.
	Count     int   `msg:",omitempty" json:",omitempty"`
	Instances int   `msg:",omitempty" json:",omitempty"`
	Until     int64 `msg:",omitempty" json:",omitempty"`
}

// Gap is a time of which the history has no record.
type Gap struct {
	From, To int64
	// Reason completes the sentence "nothing is known of this time, because ...".
	Reason string
}
