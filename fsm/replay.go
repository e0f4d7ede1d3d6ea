package fsm

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// rule is a behaviour of the state machine that came with a feature level. A server that starts on the log of an earlier release
// replays each entry under the rules of its time, because newer ones could refuse a write that was acknowledged.
type rule int

const (
	reportsAreOrdered rule = iota
	nodesKeepReportOrder
	updatesKeepJobKind
	healthFollowsDeployments
	deletedNamespaceIsEmptied
	placementsNeedTheirPreemption
	outdatedPlansAreRefused
	plansSeeNewestVersion
	blockedEvalsAreRetried
	leaderDropsVersions
	promotionRetriesEvals
	systemRollbackIsDeployment
	countsKeepOrigin
	reportsHaveServices
	placementsClaimVolumes
	variablesKeepHistory
	portsFollowAddress
	lostInstancesHoldVolumes
	jobsAreConfined
	registrationsMarkCanaries
	nodesKeepCSIPlugins
	unknownMayTurnPending
	reportsHaveAddresses
	deletionsGoToTrash
	manualPromotionsCount
	standbysAreAnnounced
	purgeTakesCompanions
	revertKeepsAttachments
	riseBindsPods
	podsAreBound
	namespaceTakesVolumes
	namespaceTakesLeftovers
	namespaceTakesApplyRecords
	namespaceTakesGrants
	emptyLeftoversAreNil
	runsAwaitDatabases
	remainsAreDropped
	fullTrashAlerts
	riseIdentifiesNamespaces
	rollbackChecksRules
	namespacesGetIDs
	trashNotesReusedNames
	servicesHaveExposure
	namespaceTakesRetries
	refusalsKeepNamespace
	everyWriteMeetsRules
	priorsMayReturn
	undoKeepsNamespaceID
	recoveryEndsSignOns
	claimsFollowPods
	claimsFollowHolders
	forkHostsAreReserved
	servicePortsKeepProtocol
	formerPrimariesAreKept
	orphanedPodsStayBound
	loginHostIsReserved
	forksUseParentHosts
	erasedForkLosesPolicies
	revertKeepsLogins
	deletedClaimClosesVolume
	pairsKeepFallbacks
	predecessorRunsOn
	memoryProblemsAreEvents
	releasesKeepPolicies
	claimsGoToTrash
	volumesGrowInPlace
	oldVersionsReturnConfined
	stoppedJobsKeepGuards
	loginsAllowDynamicPorts
	overlapsShareNothing
	plansSkipCanaries
	autoRevertKeepsCounts
)

// since has the level from which each rule holds. Up to 0.4.0 a release had several levels, and an operator could stop at any.
var since = [...]feature.Level{
	reportsAreOrdered:             3,
	nodesKeepReportOrder:          3,
	updatesKeepJobKind:            4,
	healthFollowsDeployments:      6,
	deletedNamespaceIsEmptied:     7,
	placementsNeedTheirPreemption: 9,
	outdatedPlansAreRefused:       13,
	plansSeeNewestVersion:         13,
	blockedEvalsAreRetried:        13,
	leaderDropsVersions:           16,
	promotionRetriesEvals:         17,
	systemRollbackIsDeployment:    19,
	countsKeepOrigin:              24,
	reportsHaveServices:           25,
	placementsClaimVolumes:        28,
	variablesKeepHistory:          30,
	portsFollowAddress:            31,
	lostInstancesHoldVolumes:      31,
	jobsAreConfined:               32,
	registrationsMarkCanaries:     34,
	nodesKeepCSIPlugins:           36,
	unknownMayTurnPending:         39,
	reportsHaveAddresses:          42,
	deletionsGoToTrash:            44,
	manualPromotionsCount:         44,
	standbysAreAnnounced:          44,
	purgeTakesCompanions:          46,
	revertKeepsAttachments:        46,
	riseBindsPods:                 47,
	podsAreBound:                  47,
	namespaceTakesVolumes:         47,
	namespaceTakesLeftovers:       51,
	namespaceTakesApplyRecords:    51,
	namespaceTakesGrants:          51,
	emptyLeftoversAreNil:          51,
	runsAwaitDatabases:            52,
	remainsAreDropped:             52,
	fullTrashAlerts:               52,
	riseIdentifiesNamespaces:      53,
	rollbackChecksRules:           53,
	namespacesGetIDs:              53,
	trashNotesReusedNames:         53,
	servicesHaveExposure:          53,
	namespaceTakesRetries:         53,
	refusalsKeepNamespace:         53,
	everyWriteMeetsRules:          53,
	priorsMayReturn:               53,
	undoKeepsNamespaceID:          53,
	recoveryEndsSignOns:           55,
	claimsFollowPods:              55,
	claimsFollowHolders:           55,
	forkHostsAreReserved:          55,
	servicePortsKeepProtocol:      55,
	formerPrimariesAreKept:        55,
	orphanedPodsStayBound:         55,
	loginHostIsReserved:           55,
	forksUseParentHosts:           55,
	erasedForkLosesPolicies:       55,
	revertKeepsLogins:             55,
	deletedClaimClosesVolume:      56,
	pairsKeepFallbacks:            56,
	predecessorRunsOn:             56,
	memoryProblemsAreEvents:       56,
	releasesKeepPolicies:          56,
	claimsGoToTrash:               56,
	volumesGrowInPlace:            56,
	oldVersionsReturnConfined:     57,
	stoppedJobsKeepGuards:         57,
	loginsAllowDynamicPorts:       57,
	overlapsShareNothing:          57,
	plansSkipCanaries:             57,
	autoRevertKeepsCounts:         57,
}

func follows(snap *state.Snapshot, r rule) bool { return snap.FeatureLevel() >= since[r] }

func (x *tx) follows(r rule) bool { return follows(&x.Snapshot, r) }

// settleOrder is Job.SettleOrder. Before overlapsShareNothing, only the host's network and a path under volumes kept two instances apart.
func (x *tx) settleOrder(job *model.Job) {
	if x.follows(overlapsShareNothing) {
		job.SettleOrder()
		return
	}
	job.SettleOrderBy(func(t footprint.Task) bool {
		mounts, _ := t.Config["volumes"].([]any)
		return t.Config["network_mode"] != "host" && !slices.ContainsFunc(mounts, func(mount any) bool {
			text, _ := mount.(string)
			parts := strings.Split(text, ":")
			readOnly := len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")
			return strings.HasPrefix(text, "/") && len(parts) > 1 && !readOnly
		})
	})
}
