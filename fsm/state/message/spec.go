package message

import "github.com/steppe-project/steppe/model"

// SameSpec reports whether two jobs have the same specification, ignoring the fields that the servers set.
func SameSpec(a, b *model.Job) (bool, error) {
	x, err := specDigest(a)
	if err != nil {
		return false, err
	}
	y, err := specDigest(b)
	return x == y, err
}

// Spec returns a shallow copy of a job without the fields that the servers set.
func Spec(j *model.Job) *model.Job {
	spec := *j
	spec.NomadTokenID, spec.Status, spec.StatusDescription = "", "", ""
	spec.Stable = false
	spec.Version = 0
	spec.SubmitTime = 0
	spec.VersionTag = nil
	spec.Idle = nil
	spec.Confined = false
	spec.CreateIndex, spec.ModifyIndex, spec.JobModifyIndex = 0, 0, 0
	return &spec
}

func specDigest(j *model.Job) ([32]byte, error) {
	b, err := Spec(j).MarshalMsg(nil)
	if err != nil {
		return [32]byte{}, model.Errorf(model.CodeInternal, "job %q cannot be compared: %w", j.ID, err)
	}
	return Digest(b), nil
}

// SameButCounts reports whether two versions of a job differ at most in the counts of their groups.
func SameButCounts(a, b *model.Job) bool {
	a = a.Copy()
	for _, g := range a.TaskGroups {
		g.Count = b.Counts()[g.Name]
	}
	same, err := SameSpec(a, b)
	return same && err == nil
}
