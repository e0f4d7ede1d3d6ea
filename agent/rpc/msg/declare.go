package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/kinds"
)

// The methods for objects of the table of kinds. Each object needs the rights of its own command.
var (
	DeclarePlan = rpc.Method[DeclareRequest, DeclareResponse]{
		Name: "Declare.Plan", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides.Unaudited(),
	}
	DeclareApply  = rpc.Method[DeclareRequest, DeclareResponse]{Name: "Declare.Apply", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	DeclareExport = rpc.Method[ExportRequest, kinds.Export]{Name: "Declare.Export", Forward: rpc.Leader, Idempotent: true, Needs: rpc.AnyToken}
	DeclareForms  = rpc.Method[FormsRequest, FormsResponse]{Name: "Declare.Forms", Forward: rpc.Leader, Idempotent: true, Needs: rpc.AnyToken.Unaudited()}
	DeclareRead   = rpc.Method[ObjectQuery, kinds.Stored]{Name: "Declare.Read", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides.Unaudited()}
	DeclareOpen   = rpc.Method[OpenRequest, OpenResponse]{Name: "Declare.Open", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides}
	DeclareKey    = rpc.Method[Empty, SealingKeyResponse]{Name: "Declare.Key", Forward: rpc.Leader, Idempotent: true, Needs: rpc.AnyToken.Unaudited()}
)

// DeclareRequest has all that some files describe.
type DeclareRequest struct {
	WriteOptions
	// Name lists the objects for the audit log.
	Name    string
	Options kinds.Options
	Objects []kinds.Object
	Jobs    []DeclaredJob
	Files   []kinds.File
	// Converted are the plans that the sender has made for the files that it converts, and Sources those files.
	Converted []*ObjectsWriteRequest
	Sources   []kinds.Source
}

// DeclaredJob is a job block.
type DeclaredJob struct {
	Register JobRegisterRequest
	// From is its file and line.
	From string
}

// DeclareResponse describes a change.
type DeclareResponse struct {
	WriteMeta
	Result kinds.Result
}

// ExportRequest asks for the objects of one namespace, or for all if it names "*".
type ExportRequest struct {
	WriteOptions
	// Set, if it has a name, is the one that the files are to name.
	Set kinds.Key
}

// SealingKeyResponse has the key with which values are sealed for the cluster.
type SealingKeyResponse struct{ PublicKey string }

// OpenRequest asks for the value of a sealed text in a Compose or Kubernetes file.
type OpenRequest struct {
	WriteOptions
	// Name describes the key for the audit log.
	Name   string
	Key    kinds.Key
	Sealed string
}

// OpenResponse has a value in clear.
type OpenResponse struct{ Value []byte }

// FormsRequest asks for the form of one kind, or for all.
type FormsRequest struct{ Kind string }

// FormsResponse has the kinds that can be edited.
type FormsResponse struct{ Forms []kinds.Form }

// ObjectQuery names an object of the table of kinds.
type ObjectQuery struct{ Key kinds.Key }
