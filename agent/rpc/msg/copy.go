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
	// CopySend sends one sync pass of a volume's data to a node that runs CopyReceive. The server connects the two streams.
	CopySend = "send"
	// CopyReceive applies a sync pass to the node's copy of a volume. It never touches the volume's live data.
	CopyReceive = "receive"
	// CopyActivate promotes the node's copy to be the volume's live data, with epoch Volume.Epoch. It is idempotent.
	CopyActivate = "activate"
	// CopyRetire cleans up on a node that no longer hosts the volume. It moves the node's data aside, unless that data is of a
	// newer generation than Volume.Epoch. It also removes the node's standby copy, unless KeepCopy is set. It is idempotent.
	CopyRetire = "retire"
	// CopyBackup and CopyRestore write and read the volume's backup repository, which the node accesses through the server on
	// this stream. A restore calls CopyConn.AwaitConsent before it replaces anything.
	CopyBackup  = "backup"
	CopyRestore = "restore"
	// CopyLocalBackup and CopyLocalRestore do the same with the local copies on the node's own disk. CopyLocalPrune removes some.
	CopyLocalBackup  = "local backup"
	CopyLocalRestore = "local restore"
	CopyLocalPrune   = "local prune"
	// CopyDiscard removes the partial data that an interrupted CopyRestore has kept for a retry.
	CopyDiscard = "discard"
	// CopyExport sends the volume as a tar archive. CopyImport replaces it with one.
	CopyExport = "export"
	CopyImport = "import"
	// CopySwap replaces a volume's data with its directory StagedName, or with the data at Earlier, and sets the old data aside. It
	// happens once for each Tag. CopyEarlier lists what it has set aside, after removing Earlier.
	CopySwap    = "swap"
	CopyEarlier = "earlier"
)

// StagedName is the directory of a volume in which a task prepares the volume's next data.
const StagedName = ".steppe-new"

// How CopySend reads a volume.
const (
	// SendLive reads the volume while tasks write to it. The copy only speeds up a later pass, and cannot be activated.
	SendLive = "live"
	// SendInstant reads a point-in-time view of the volume, and may pause its writers to get one.
	SendInstant = "instant"
	// SendStopped waits until every allocation that uses the volume is suspended or has ended.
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
	// Set groups SetSize operations of the same kind, which the server runs on this node concurrently. They read their volumes
	// at the same point in time, or put all of their new data in place together. If one fails before that, all fail.
	Set     string `msg:",omitempty"`
	SetSize int    `msg:",omitempty"`
	// Mode is for CopySend, and KeepCopy for CopyRetire.
	Mode     string `msg:",omitempty"`
	KeepCopy bool   `msg:",omitempty"`
	// Lossless tells CopyRetire that the volume was moved, so its new node has all the data that is being set aside.
	Lossless bool `msg:",omitempty"`
	// Key decrypts the backup repository of one volume. BackupID names a backup in that repository.
	Key      []byte `msg:",omitempty"`
	BackupID string `msg:",omitempty"`
	// Source is the ID of the volume whose copy CopyLocalRestore reads.
	Source string `msg:",omitempty"`
	// Keep names the copies that CopyLocalPrune leaves. With Resume it also leaves what a failed copy has stored.
	Keep   []string `msg:",omitempty"`
	Resume bool     `msg:",omitempty"`
	// Disposable tells CopyRestore that the volume's data is only an earlier backup, which is removed instead of set aside.
	Disposable bool `msg:",omitempty"`
	// Strip is how many leading elements CopyImport removes from each name.
	Strip int `msg:",omitempty"`
	// Tag and Earlier are for CopySwap and CopyEarlier.
	Tag     string `msg:",omitempty"`
	Earlier string `msg:",omitempty"`
	// Server is for CopyBackup, and Log for CopyRestore.
	Server *CopyServer `msg:",omitempty"`
	Log    *CopyLog    `msg:",omitempty"`
}

// CopyServer names the PostgreSQL server that runs on a volume, and its data directory within that.
type CopyServer struct{ AllocID, Task, Dir string }

// CopyLog asks that a database's log is applied to its backup. Key decrypts the log. See postgres.Replay for the other fields.
type CopyLog struct {
	Key        []byte
	Mount, Dir string
	From, End  uint64
	Until      int64
}

// CopyProgress counts the bytes of files that an operation has dealt with. Size is 0 if it is not known.
type CopyProgress struct{ Done, Size int64 }

// CopyResult describes a finished operation.
type CopyResult struct {
	// Files and Size describe the whole volume. Transferred counts the bytes that were sent or stored.
	Files, Size, Transferred int64
	// At is the point in time that the data reflects, in unix nanoseconds by the clock of the node that read it.
	At int64 `msg:",omitempty"`
	// Paused is how long the tasks that write to the volume were paused, in nanoseconds.
	Paused int64 `msg:",omitempty"`
	// BackupID names the backup that was made or restored.
	BackupID string `msg:",omitempty"`
	// HostPath is the path of the new data on the node. SetAside is the path to which the replaced data was moved.
	HostPath string `msg:",omitempty"`
	SetAside string `msg:",omitempty"`
	// Earlier has the paths that CopyEarlier lists, the oldest first.
	Earlier []string `msg:",omitempty"`
	// Kept names the copies that the volume has after CopyLocalPrune.
	Kept []string `msg:",omitempty"`
	// LogEnd and Timeline are set for a backup of a CopyServer that was not paused. They say where the backup's log ends.
	LogEnd   uint64 `msg:",omitempty"`
	Timeline uint32 `msg:",omitempty"`
	// Warnings names what was left out, such as a mount inside the volume.
	Warnings []string `msg:",omitempty"`
}
