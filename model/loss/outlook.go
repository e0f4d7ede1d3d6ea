package loss

// Outlook says what the loss of each machine would cost now.
type Outlook struct {
	// Machines has those whose loss costs something, by name. Count is the number of all, or 0 if it is hidden from the reader.
	Machines []Machine
	Count    int
	// Unknown is how many have not been simulated yet, so that a lack of room is not known. Only a large cluster has any.
	Unknown int `json:",omitempty"`
	// Notes hold for every machine.
	Notes []string `json:",omitempty"`
}

// Harmless says what an Outlook without Machines means.
const Harmless = "no app that you may read would stay down, or lose data in its volumes. " +
	"Paths of the host, and volumes that a job has on every node, are not counted"

// Machine is a node or a server.
type Machine struct {
	ID, Name string
	Risks    []Risk
}

// Risk is what the loss of a machine costs one app, or the whole cluster if App is empty.
type Risk struct {
	Namespace, App string `json:",omitempty"`
	Harm           Harm
	// Down is set if it stays down until somebody acts.
	Down bool
	// Perhaps is set with it if that depends on which of several instances are placed first.
	Perhaps bool `json:",omitempty"`
	// Volumes lose their writes since CopiedAt, or everything if that is 0.
	Volumes  []string `json:",omitempty"`
	CopiedAt int64    `json:",omitempty"`
	// Text says all this in a sentence. Cure is a command or advice that lessens the risk.
	Text string
	Cure string `json:",omitempty"`
}

// Harm is the kind of a Risk.
type Harm string

// The kinds of harm.
const (
	NoLeader  Harm = "no leader"
	NoIngress Harm = "no ingress"
	NoBackups Harm = "no backups"
	NoRoom    Harm = "no room"
	NoImage   Harm = "no image"
	// NoVolume is for an instance that cannot leave its volume behind, and NoMajority for a group that replicates itself.
	NoVolume   Harm = "no volume"
	NoMajority Harm = "no majority"
	// NoProvider is for an app that needs something which is down.
	NoProvider Harm = "no provider"
	// Attached is for a CSI volume that stays attached to the machine.
	Attached Harm = "attached"
	// Recent is the loss of the writes since the last copy, and Total that of all data.
	Recent Harm = "recent writes"
	Total  Harm = "all data"
)
