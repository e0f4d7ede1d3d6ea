package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file copy.go -tests=false -io=false

// ClientCopy has a node work on the data of one of its volumes. The server sends Start. Then both sides exchange the
// operation's bytes, and the node ends with a Result or an error. Only servers open the stream, so no node needs to
// reach or trust another, or to know where backups are kept.
var ClientCopy = rpc.StreamMethod[CopyMessage, CopyMessage]{Name: "ClientVolume.Copy", Inside: true, Needs: rpc.ServerOnly}

// The operations of ClientCopy.
const (
	// CopySend sends a pass to a node that runs CopyReceive. The server connects the two streams.
	CopySend = "send"
	// CopyReceive applies a pass to the node's copy of a volume. It never touches the volume's own data.
	CopyReceive = "receive"
	// CopyActivate makes the node's copy the volume's data, of epoch Volume.Epoch. It is idempotent.
	CopyActivate = "activate"
	// CopyRetire is for a node that no longer has the volume. It sets aside data whose epoch is not above
	// Volume.Epoch, and removes the node's copy unless KeepCopy is set. It is idempotent.
	CopyRetire = "retire"
	// CopyBackup and CopyRestore use the volume's repository, whose store the server serves
	// on the stream. A restore calls CopyConn.AwaitConsent before it replaces anything.
	CopyBackup  = "backup"
	CopyRestore = "restore"
	// CopyDiscard removes what an interrupted CopyRestore has kept for its next try.
	CopyDiscard = "discard"
	// CopyExport sends the volume as a tar archive. CopyImport replaces it with one.
	CopyExport = "export"
	CopyImport = "import"
)

// How CopySend reads a volume.
const (
	// SendLive reads it while it is written to. The result only shortens a later pass, and cannot be activated.
	SendLive = "live"
	// SendInstant reads it as of one instant, and may pause its writers for that.
	SendInstant = "instant"
	// SendStopped waits until every allocation that uses it is suspended or has ended.
	SendStopped = "stopped"
)

// CopyMessage is a message of ClientCopy in either direction. One field is set.
type CopyMessage struct {
	Start *CopyStart `msg:",omitempty"`
	Data  []byte     `msg:",omitempty"`
	// End says that no more Data follows in this direction.
	End      bool          `msg:",omitempty"`
	Progress *CopyProgress `msg:",omitempty"`
	Result   *CopyResult   `msg:",omitempty"`
}

// CopyStart says what a node is to do.
type CopyStart struct {
	NodeID string
	Op     string
	Volume model.HostVolume
	// Set is the same in SetSize operations of one kind, which the server runs on this node at the same time. They
	// read their volumes as of one instant, or put all of their new data in place at once. If one fails before that,
	// all do. Nodes below feature.Keeping ignore it.
	Set     string `msg:",omitempty"`
	SetSize int    `msg:",omitempty"`
	// Mode is for CopySend, and KeepCopy for CopyRetire.
	Mode     string `msg:",omitempty"`
	KeepCopy bool   `msg:",omitempty"`
	// Lossless is for CopyRetire after a move: the volume's new node has everything that is set aside.
	Lossless bool `msg:",omitempty"`
	// Key opens the repository of one volume, and BackupID names a backup in it.
	Key      []byte `msg:",omitempty"`
	BackupID string `msg:",omitempty"`
	// Strip is how many leading elements CopyImport removes from each name.
	Strip int `msg:",omitempty"`
}

// CopyProgress counts the bytes of files that an operation has dealt with. Size is 0 if it is not known.
type CopyProgress struct{ Done, Size int64 }

// CopyResult describes a finished operation.
type CopyResult struct {
	// Files and Size describe the whole volume. Transferred counts the bytes that were sent or stored.
	Files, Size, Transferred int64
	// At is the instant of the data, in unix nanoseconds by the clock of the node that read it.
	At int64 `msg:",omitempty"`
	// Paused is how long the writers were paused, in nanoseconds.
	Paused int64 `msg:",omitempty"`
	// BackupID names the backup that was made or restored.
	BackupID string `msg:",omitempty"`
	// HostPath is where the node has put the data, and SetAside where it has put what that replaced.
	HostPath string `msg:",omitempty"`
	SetAside string `msg:",omitempty"`
	// Warnings names what was left out, such as a mount inside the volume.
	Warnings []string `msg:",omitempty"`
}
