package tenancy

import "slices"

// A name can pass from one team to another, so whatever outlasts a namespace refers to its ID: the rules of policies, the trash,
// backups, logs, the timeline, alerts, the tokens of accounts, and the copies in other regions. All methods here accept a nil namespace.

// Is reports whether an ID refers to the namespace.
func (n *Namespace) Is(id string) bool {
	return n != nil && id != "" && (id == n.ID || slices.Contains(n.Merged, id))
}

// Owns reports whether a record under the namespace's name is its own. id is the namespace ID in the record. A record without
// one is judged by the log index at which it was made.
func (n *Namespace) Owns(id string, index uint64) bool {
	if id != "" {
		return n.Is(id)
	}
	return n != nil && index >= n.Start()
}

// Start returns the log index from which the namespace has had its name without interruption.
func (n *Namespace) Start() uint64 {
	if n == nil {
		return 0
	}
	return max(n.CreateIndex, n.Since)
}

// IDs returns all IDs that refer to the namespace.
func (n *Namespace) IDs() []string {
	if n == nil || n.ID == "" {
		return nil
	}
	return append([]string{n.ID}, n.Merged...)
}

// Same reports whether two rows of one name are the same namespace at different times. Without IDs, they must be of one cluster.
func (n *Namespace) Same(other *Namespace) bool {
	switch {
	case n == nil || other == nil:
		return false
	case n.ID == "" || other.ID == "":
		return n.CreateIndex == other.CreateIndex
	}
	return slices.ContainsFunc(other.IDs(), n.Is)
}

// Absorb makes the IDs of another namespace refer to this one.
func (n *Namespace) Absorb(other *Namespace) {
	for _, id := range other.IDs() {
		if n.ID == "" {
			n.ID = id
		} else if !n.Is(id) {
			n.Merged = append(slices.Clip(n.Merged), id)
		}
	}
}
