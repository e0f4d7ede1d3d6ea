package model

import "time"

//msgp:ignore Template

// StoredTemplate is a Template as it is stored and sent. ErrMissingKey is always true or false there, because servers of every release
// must encode a row alike. Where the job leaves it out, it is false and VaultGrace, which has no effect, has its bits inverted and so is negative.
type StoredTemplate struct {
	SourcePath    string
	DestPath      string
	EmbeddedTmpl  string
	ChangeMode    string
	ChangeScript  *ChangeScript
	ChangeSignal  string
	Once          bool
	Splay         time.Duration
	Perms         string
	Uid           int
	Gid           int
	LeftDelim     string
	RightDelim    string
	Envvars       bool
	VaultGrace    time.Duration
	Wait          *WaitConfig
	ErrMissingKey *bool
	Directory     bool `msg:",omitempty"`
}

// MarshalMsg implements msgp.Marshaler.
func (t *Template) MarshalMsg(b []byte) ([]byte, error) {
	s := StoredTemplate(*t)
	if s.ErrMissingKey == nil {
		s.ErrMissingKey, s.VaultGrace = new(false), ^max(s.VaultGrace, 0)
	}
	return s.MarshalMsg(b)
}

// UnmarshalMsg implements msgp.Unmarshaler.
func (t *Template) UnmarshalMsg(b []byte) ([]byte, error) {
	var s StoredTemplate
	rest, err := s.UnmarshalMsg(b)
	if s.VaultGrace < 0 && s.ErrMissingKey != nil && !*s.ErrMissingKey {
		s.ErrMissingKey, s.VaultGrace = nil, ^s.VaultGrace
	}
	*t = Template(s)
	return rest, err
}

// Msgsize implements msgp.Sizer.
func (t *Template) Msgsize() int { return (*StoredTemplate)(t).Msgsize() }
