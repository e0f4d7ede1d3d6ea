package model

import (
	"strconv"

	"github.com/steppe-project/steppe/model/feature"
)

// AttrLevel is the newest feature level that a node's agent understands.
const AttrLevel = "steppe.feature_level"

// ReleaseAttributes returns the attributes that all nodes of this release have.
func ReleaseAttributes() map[string]string {
	return map[string]string{
		AttrLevel: strconv.Itoa(int(feature.Newest)),
		// The servers of 0.5.0 and the constraints of stored jobs read these.
		"steppe.health": "2", "steppe.pods": "1", "steppe.services": "1", AttrServicesSearch: "1", "steppe.unknown": "1",
	}
}

// CheckVersion returns an error if the node's agent is too old for this release. The servers refuse such an agent, and leave
// its work alone until it has been upgraded.
func (n *Node) CheckVersion() error {
	if n.Attributes[AttrSteppeVersion] == "" { // as for a node of a forecast, or of a restored snapshot
		return nil
	}
	level, _ := strconv.Atoi(n.Attributes[AttrLevel]) // 0.1.0 announces none
	return feature.CheckAgent("the agent of node "+n.Name, feature.Level(level))
}

// IsUpgraded reports whether the node's agent is of this release.
func (n *Node) IsUpgraded() bool {
	level, _ := strconv.Atoi(n.Attributes[AttrLevel])
	return n.Attributes[AttrSteppeVersion] == "" || feature.Level(level) >= feature.Newest
}
