// Package errtext is the one place that recognizes errors by their text. Everywhere else, use model.CodeOf or errors.Is.
//
// Errors cross process boundaries only as a code and a text, and the other side may be any released version. Steppe's own
// phrases listed here are therefore part of the protocol: errors are built from them, and they must never be reworded.
package errtext

import (
	"regexp"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// Phrase is the part of an error's text that identifies it.
type Phrase string

// Pattern matches an error whose text has parts that the caller needs.
type Pattern func() *regexp.Regexp

// Phrases in errors that agents return.
const (
	UnknownCall      Phrase = "unknown call"
	UnknownToAgent   Phrase = "the agent does not know this call"
	ConnectionFailed Phrase = "connection failed"
	BodyTooLarge     Phrase = "request body is"
	Token            Phrase = "ACL token"
	NoRegion         Phrase = "No path to region"
	OfAnotherSet     Phrase = "apply it together with the file that has that set block"
	OnlyServersKnow  Phrase = "only a server can tell whether the other members can spare it"
	NoRoomForCopy    Phrase = "there is no room for a local copy"
	PortClosed       Phrase = "nothing listens on 0.0.0.0" // in the output of a service's check
)

// Phrases in errors that the state machine stores as request outcomes. They are replicated state, so all versions must use the same text.
const (
	ACLDisabled Phrase = "ACL support disabled"
	ResetIndex  Phrase = "reset index:"
	JobChanged  Phrase = "Enforcing job modify index"
	NoAddress   Phrase = "gets no virtual address"
)

// NodePort matches the state machine's error for a rejected node port. Its capture group is the port.
var NodePort Pattern = lazy.Regexp(`node port (\d+)`)

// StepExited matches the reason of a build in which a command has failed.
var StepExited Pattern = lazy.Regexp(`(?s): RUN .*: exit code \d+$`)

// BuildLacksInput matches what package managers print if they cannot reach their index or it lacks a package, and what a recipe prints
// if it finds no site to serve.
var BuildLacksInput Pattern = lazy.Regexp(`ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ETIMEDOUT|Network is unreachable|` +
	`[Cc]ould not (resolve|reach) host|Temporary failure (in name resolution|resolving)|` +
	`\bE404\b|ERR_PNPM_FETCH_40\d|Unable to locate package|the build made no index\.html`)

// Phrases in errors that plugins return, both built-in and third-party ones.
const (
	CommandNotFound Phrase = "command not found"
	NotSupported    Phrase = "not support"
	NodePortsClosed Phrase = "closed node ports: "
	NoImage         Phrase = "the image is not on this machine"
	MachineBooted   Phrase = "its machine went down, and has booted again"
	NodeRanShort    Phrase = "out of memory: the node ran short"
	Unsigned        Phrase = "the namespace runs only signed images"
	LastMirror      Phrase = "its last mirror:"
	MirrorsVerdict  Phrase = "A mirror says so, and the registry itself failed:"
)

// Phrases of operating system errors, for cases where a library or another agent passes on only the text.
const (
	AddressInUse Phrase = "address already in use"
	NoSuchFile   Phrase = "no such file or directory"
)

// In reports whether the text of err contains the phrase. Like Begins and Ends, it accepts nil.
func (p Phrase) In(err error) bool { return err != nil && strings.Contains(err.Error(), string(p)) }

// InText reports whether a message, such as that of a task's event, contains the phrase.
func (p Phrase) InText(text string) bool { return strings.Contains(text, string(p)) }

// Begins reports whether the text of err begins with the phrase.
func (p Phrase) Begins(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), string(p))
}

// Ends reports whether the text of err ends with the phrase.
func (p Phrase) Ends(err error) bool { return err != nil && strings.HasSuffix(err.Error(), string(p)) }

// Groups returns the match in the text of err and then its groups, or nil.
func (p Pattern) Groups(err error) []string { return p().FindStringSubmatch(err.Error()) }

// IsAboutFile reports whether a line of err begins with the name of a file, as those of a refused plan do.
func IsAboutFile(err error, name string) bool {
	return strings.Contains("\n"+err.Error(), "\n"+name+":")
}

// UnknownToMirror reports whether a registry mirror answered that the image does not exist, or had no valid signature. On a node that can reach
// only the mirror, retrying will not help.
func UnknownToMirror(err error) bool {
	_, answer, _ := strings.Cut(err.Error(), string(LastMirror))
	return strings.Contains(answer, "unknown") || strings.Contains(answer, "not found") || MirrorsVerdict.In(err)
}

// IsTLSAlert reports whether the peer ended a handshake with an alert, which is given as a tls.AlertError.
// Package tls does not export the type of the alerts that it receives.
func IsTLSAlert(err, alert error) bool { return Phrase("remote error: " + alert.Error()).Ends(err) }
