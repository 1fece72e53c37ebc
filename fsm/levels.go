package fsm

// BaseFeatureLevel is what an empty state starts with, and FeatureLevel what
// this release knows. A command type, version or field that is new in a level
// may be proposed only once SetFeatureLevel has raised the cluster to it,
// which it does only when every node has registered with that level.
const (
	BaseFeatureLevel = 1
	FeatureLevel     = 15
)

// FloorLevel is the feature level of the previous release. A node serves only a cluster that has
// reached it, so code outside this package checks no level up to it. The checks here stay: servers
// replay the log from different snapshots, and must decide each old command as it was decided then.
const FloorLevel = 14

// levelIf returns the level of a field that is set, for a featureLevel method.
func levelIf(set bool, level uint32) uint32 {
	if set {
		return level
	}
	return BaseFeatureLevel
}

// Level 2.
const (
	// lostAfterLevel is the feature level from which an attempt can outlast its worker's lease.
	lostAfterLevel = 2
	// tokenTermsLevel is the feature level of CreateToken.Terms, RoleAuditor and RoleNone.
	tokenTermsLevel = 2
)

// Level 3.
const (
	// contentCheckpointLevel is the feature level of CheckpointContent.
	contentCheckpointLevel = 3
	// disownLevel is the feature level from which a deleted user's objects do not pass to a new user of the
	// same name.
	disownLevel = 3
	// elementNeedsLevel is the feature level of Need.Any, Need.Each and StepPlan.SourceDirs.
	elementNeedsLevel = 3
	// invitationLevel is the feature level of User.Invitation and User.RequireMFA.
	invitationLevel = 3
	// jobEvictionLevel is the feature level from which finished jobs are evicted by namespace, and not from
	// one line.
	jobEvictionLevel = 3
	// sessionGraceLevel is the feature level of RefreshSession.Grace.
	sessionGraceLevel = 3
	// smallBlobLevel is the feature level of Blob.Small.
	smallBlobLevel = 3
	// stoppingOutputsLevel is the feature level from which a cancelled attempt may store outputs while it is
	// stopping.
	stoppingOutputsLevel = 3
	// tokenCreatorLevel is the feature level of CreateToken.Creator and personal tokens.
	tokenCreatorLevel = 3
	// transferGraceLevel is the feature level from which the run timer allows for the transfer of a task's
	// files.
	transferGraceLevel = 3
	// uniqueSubjectLevel is the feature level from which an existing user cannot take the identity of another.
	uniqueSubjectLevel = 3
	// WorkspaceLevel is the feature level from which workspaces are durable: their files stay on a node's
	// disk, and their specs outlive their tasks.
	WorkspaceLevel = 3
)

// Level 4.
const (
	// BlobExpiryLevel is the feature level of ExpireBlobs.
	BlobExpiryLevel = 4
	// HostsLevel is the feature level from which a workspace's hosts can change, and a spec or a policy can
	// name every public host.
	HostsLevel = 4
	// lastingRevocationLevel is the feature level from which a revocation of preview links lasts as long as
	// its workspace.
	lastingRevocationLevel = 4
	// LedgerLevel is the feature level from which usage is recorded.
	LedgerLevel = 4
	// NeedsLevel is the feature level from which a Shape has Needs.
	NeedsLevel = 4
	// PolicyDigestLevel is the feature level of SetPolicy.IfDigest.
	PolicyDigestLevel = 4
	// RerunLevel is the feature level of RerunJob, UpdateJob and FailingNode.
	RerunLevel = 4
	// RetiredRulesLevel is the feature level from which deleting a user changes the policy.
	RetiredRulesLevel = 4
	// RuntimeLevel is the feature level from which a task can choose its runtime, and a workspace can keep its
	// memory.
	RuntimeLevel = 4
	// WorkspaceRescueLevel is the feature level from which the leader saves a working copy that no sandbox
	// uses, and a workspace never leaves unsaved changes on a live node.
	WorkspaceRescueLevel = 4
)

// Level 5.
const (
	// BuildLevel is the feature level from which builds keep owners and have mounts.
	BuildLevel = 5
	// CordonLevel is the feature level from which nodes can be cordoned, and the state has NodeNotes.
	CordonLevel = 5
	// GuestKernelLevel is the feature level of Shape.GuestKernel.
	GuestKernelLevel = 5
	// MemoryLevel is the feature level from which a memory image outlasts an upgrade and a failed restore, and
	// a loss of processes is announced until the workspace is used.
	MemoryLevel = 5
	// MinLostAfterLevel is the feature level from which every node honours Shape.MinLostAfter.
	MinLostAfterLevel = 5
	// moreImagesLevel is the feature level from which a namespace can have more than 1,000 images.
	moreImagesLevel = 5
	// moreTemplatesLevel is the feature level from which a namespace can have more templates, within a bound
	// on their total size.
	moreTemplatesLevel = 5
	// SleepLevel is the feature level from which a request to a port can wake a workspace, and the scheduler
	// decides where one with a clean working copy resumes.
	SleepLevel = 5
	// TemplateImageLevel is the feature level of Template.ImportedImage.
	TemplateImageLevel = 5
)

// Level 6.
const (
	// BuildRootLevel is the feature level of Spec.Build.
	BuildRootLevel = 6
	// capsLevel is the feature level of a quota's caps on single tasks.
	capsLevel = 6
	// DenyAddressesLevel is the feature level of Spec.DenyAddresses.
	DenyAddressesLevel = 6
	// firstFailuresLevel is the feature level from which retries do not count against a node.
	firstFailuresLevel = 6
	// formerImagesLevel is the feature level from which the state remembers the images that a name had before.
	formerImagesLevel = 6
	// lossesLevel is the feature level of WorkspaceLosses.
	lossesLevel = 6
	// SuspendLevel is the feature level from which the leader resumes the workspaces that nodes have
	// suspended, and a workspace's time to live passes only while it may run.
	SuspendLevel = 6
	// TakenMemoryLevel is the feature level of NodeDisk.TakenMemoryBytes.
	TakenMemoryLevel = 6
	// VolumeLevel is the feature level from which there are volumes.
	VolumeLevel = 6
)

// Level 7.
const (
	// LeapLevel is the feature level from which setting the time forward shortens no running work.
	LeapLevel = 7
	// LongWorkLevel is the feature level from which default tolerances grow longer, the run timer allows for
	// suspensions, and a node can be declared dead.
	LongWorkLevel = 7
	// PutOutputsLevel is the feature level of CmdPutOutputs.
	PutOutputsLevel = 7
	// UpdateTaskLevel is the feature level from which a task's timeout can change, and a cancelled task keeps
	// its usage.
	UpdateTaskLevel = 7
	// VolumeHistoryLevel is the feature level from which volumes keep earlier versions, and tasks record which
	// they have used.
	VolumeHistoryLevel = 7
)

// Level 8.
const (
	// CredentialHelperLevel is the feature level of Image.Helper, and of the policy's action login.
	CredentialHelperLevel = 8
	// EphemeralLevel is the feature level of ephemeral workers, and from which the state forgets removed
	// workers.
	EphemeralLevel = 8
	// LifecycleLevel is the feature level from which the state records why workspaces end, and announces the
	// life of workspaces and the end of jobs.
	LifecycleLevel = 8
	// MemoryCacheLevel is the feature level of AttemptResult.MemoryCacheBytes.
	MemoryCacheLevel = 8
	// PostponeLevel is the feature level from which an attempt can be postponed.
	PostponeLevel = 8
	// RemoteLevel is the feature level of inputs that name a URL, and of the secrets for their buckets.
	RemoteLevel = 8
	// ReuseLevel is the feature level of Reuse and of temporary outputs.
	ReuseLevel = 8
	// SteeringLevel is the feature level of TaskLimits, held jobs, Shape.RetryMemoryBytes, FailingOwners, and
	// of schedules that follow tags or count their failures.
	SteeringLevel = 8
	// StoppingLevel is the feature level of stoppingCharge, KillStopping and Quota.MaxGrace.
	StoppingLevel = 8
	// WarningsLevel is the feature level from which a job counts the tasks that succeed with a warning.
	WarningsLevel = 8
	// WithdrawalLevel is the feature level of Blob.Withdrawn.
	WithdrawalLevel = 8
)

// Level 9.
const (
	// DevicesLevel is the feature level of Shape.Devices, Quota.Devices and AttemptResult.Devices.
	DevicesLevel = 9
	// HoldLevel is the feature level from which a held step gets no new tasks, and a held array gives up those
	// that have not started.
	HoldLevel = 9
	// KeysLevel is the feature level of steps with keys.
	KeysLevel = 9
	// leftoversLevel is the feature level from which deleting a namespace calls dropRowsOf.
	leftoversLevel = 9
	// OutputToLevel is the feature level of outputs that go to a user's bucket.
	OutputToLevel = 9
	// PackLevel is the feature level of CmdPutPack.
	PackLevel = 9
	// PoolLevel is the feature level from which the state remembers the pools' workers.
	PoolLevel = 9
	// queueReserveLevel is the feature level from which arrays leave a tenth of Quota.QueuedTasks free.
	queueReserveLevel = 9
	// ReachedLevel is the feature level of AttemptResult.Reached.
	ReachedLevel = 9
	// refusalLevel is the feature level from which refused files do not count against a node.
	refusalLevel = 9
	// sharedPacingLevel is the feature level from which jobs with temporary outputs pace themselves together,
	// because they have one storage quota.
	sharedPacingLevel = 9
	// WaitCodeLevel is the feature level from which a postponed attempt has a code and a subject, and every
	// postponement counts against the queue timeout.
	WaitCodeLevel = 9
)

// Level 10.
const (
	// BucketEncryptionLevel is the feature level from which every server can ask a bucket for server-side
	// encryption.
	BucketEncryptionLevel = 10
	// ClaimLevel is the feature level of a DirectoryClaim.
	ClaimLevel = 10
	// FollowURLsLevel is the feature level of a ScheduleSource.
	FollowURLsLevel = 10
	// lostIndexLevel is the feature level from which LostKeys also has an element without a key.
	lostIndexLevel = 10
	// PackingLevel is the feature level of the placement Auto. From it on, a workspace reserves no CPU.
	PackingLevel = 10
	// PreemptionLevel is the feature level of Shape.Preemptible and Quota.Borrow.
	PreemptionLevel = 10
	// RecallLevel is the feature level from which a job's update recalls attempts, and an unstarted attempt
	// does not count as lost.
	RecallLevel = 10
	// RolesLevel is the feature level of needs with a Role, and of steps with an Order.
	RolesLevel = 10
	// triedNodesLevel is the feature level from which a task keeps a history of the nodes that could not run
	// it.
	triedNodesLevel = 10
	// UnitsLevel is the feature level of HoldUnits, failing units, Shape.OtherGPUs and TaskLimits.Devices.
	UnitsLevel = 10
)

// Level 11.
const (
	// CancelElementsLevel is the feature level of CancelElements.
	CancelElementsLevel = 11
	// cancellationStreakLevel is the feature level from which a task that runs to its end resets its owner's
	// count of cancelled preemptors.
	cancellationStreakLevel = 11
	// DrainDelayLevel is the feature level of CloseNode.MoveAfter.
	DrainDelayLevel = 11
	// HostAccountLevel is the feature level of User.HostAccount, Spec.RunAs and mounts inside other mounts.
	HostAccountLevel = 11
	// InventoryLevel is the feature level from which the state remembers revoked tokens and deleted users,
	// records who may read a secret's value, and can transfer all that a principal owns.
	InventoryLevel = 11
	// lastCheckpointLevel is the feature level from which a task whose last attempt stored no outputs keeps
	// its checkpoint instead.
	lastCheckpointLevel = 11
	// moveClaimLevel is the feature level from which a claimant can start on another node.
	moveClaimLevel = 11
	// OneCommandLevel is the feature level of Spec.OneCommand.
	OneCommandLevel = 11
	// PastAttemptsLevel is the feature level from which the state records each attempt that did not end its
	// task, and replaced outputs expire. Before, it notes only which ones worker-only nodes ran.
	PastAttemptsLevel = 11
	// publicPreemptionLevel is the feature level from which a low priority does not weaken a task against the
	// preemptible work of other users, and of Quota.Reclaim.
	publicPreemptionLevel = 11
	// RealLossLevel is the feature level from which the restart of a recoverable workspace is no loss, and the
	// state knows of which losses a workspace's user has been told.
	RealLossLevel = 11
	// separateGPUsLevel is the feature level of Quota.SeparateGPUs.
	separateGPUsLevel = 11
	// sharedQueueLevel is the feature level from which an array whose owner has work in line leaves a second
	// tenth of Quota.QueuedTasks free, and preempted tasks do not count against it.
	sharedQueueLevel = 11
	// waiverLevel is the feature level from which the CPUs and memory that a node keeps for its devices by
	// default can be waived.
	waiverLevel = 11
)

// Level 12.
const (
	// backgroundLevel is the feature level of Quota.DefaultAwaitBackground.
	backgroundLevel = 12
	// CommandRecordLevel is the feature level of TaskCommands.
	CommandRecordLevel = 12
	// JobSocketLevel is the feature level of Spec.JobSocket, SubmitJob.Parent and User.SignOuts.
	JobSocketLevel = 12
	// originLevel is the feature level from which a portable snapshot names its cluster.
	originLevel = 12
	// ManyGroupsLevel is the feature level from which a host account can have more than MaxHostGroups.
	ManyGroupsLevel = 12
	// SlurmLevel is the feature level of Spec.Slurm, Shape.Sharing, StartRules, the conditions of a Need,
	// requeued attempts, and MaxJobsSetting.
	SlurmLevel = 12
	// SweepLevel is the feature level of Shape.Sweep.
	SweepLevel = 12
)

// Level 13.
const (
	// ExtraGroupsLevel is the feature level of User.ExtraHostGroups.
	ExtraGroupsLevel = 13
	// HiddenDirsLevel is the feature level of HiddenDirs.
	HiddenDirsLevel = 13
	// LingeringLevel is the feature level of LingeringAttempts, and from which DeclareDead accepts a removed node.
	LingeringLevel = 13
	// LockLevel is the feature level of Job.Locks, and of the commands' field Operator.
	LockLevel = 13
	// maxTimeoutLevel is the feature level of Quota.MaxTimeout.
	maxTimeoutLevel = 13
	// NewToleranceLevel is the feature level from which an update can change a tolerance.
	NewToleranceLevel = 13
	// NodeNamespacesLevel is the feature level from which commands keep a task off a node that does not admit its namespace.
	NodeNamespacesLevel = 13
	// ProcessResultsLevel is the feature level of ProcessResults.
	ProcessResultsLevel = 13
	// ReusedUIDLevel is the feature level of User.HostBoundAt and User.HostSuspension.
	ReusedUIDLevel = 13
	// StoredResultsLevel is the feature level of ReportStored.
	StoredResultsLevel = 13
	// StrictSlurmLevel is the feature level of Spec.StrictSlurm, and of strict partitions.
	StrictSlurmLevel = 13
	// SuccessionLevel is the feature level of TokenTerms.Replaces and Successions.
	SuccessionLevel = 13
	// TTLRuleLevel is the feature level of UpdateWorkspace.TTLRule.
	TTLRuleLevel = 13
	// WindowLevel is the feature level of DrainWindows.
	WindowLevel = 13
	// warnedLossLevel is the last feature level at which a loss only warns by default.
	warnedLossLevel = 13
)

// Level 14.
const (
	// boundGraceLevel is the feature level from which a schedule's grace counts against Quota.MaxTimeout.
	boundGraceLevel = 14
	// EarlyLevel is the feature level of early tasks, and of Shape.Unbatched.
	EarlyLevel = 14
	// FinishingLevel is the feature level of RegisterFinishing.
	FinishingLevel = 14
	// GangLevel is the feature level of Shape.Gang.
	GangLevel = 14
	// HeldWorkLevel is the feature level of Holds. A whole restore needs it.
	HeldWorkLevel = 14
	// LateStepLevel is the feature level of StepPlan.Late.
	LateStepLevel = 14
	// ParentPathsLevel is the feature level of Spec.ParentPaths.
	ParentPathsLevel = 14
	// PartialRestoreLevel is the feature level from which single things can be restored from a backup.
	PartialRestoreLevel = 14
	// ProcessStakeLevel is the feature level of ProcessStake, and from which a loss fails a call by default.
	ProcessStakeLevel = 14
	// ProgramsLevel is the feature level of AttemptResult.Programs.
	ProgramsLevel = 14
	// raiseToFloorLevel is the feature level of the release that added CmdRaiseToFloor.
	raiseToFloorLevel = 14
	// RefusedIdentityLevel is the feature level from which a deleted user's identity at a provider is refused.
	RefusedIdentityLevel = 14
	// ResumableExecLevel is the feature level from which every worker keeps the command of an srun whose server has stopped.
	ResumableExecLevel = 14
	// retiredTenantLevel is the feature level from which deleting a namespace changes the policy.
	retiredTenantLevel = 14
	// RetryStateLevel is the feature level from which a retry passes on checkpoints, and pins volumes.
	RetryStateLevel = 14
	// ReuseSearchLevel is the feature level from which a job can reuse several others.
	ReuseSearchLevel = 14
	// RunOnceLevel is the feature level of Shape.RetryChosen, and from which a task that writes shared
	// files has writerTolerance, and runs again after a loss only if its owner has allowed that.
	RunOnceLevel = 14
	// ServiceStepLevel is the feature level of the steps that serve others.
	ServiceStepLevel = 14
	// StepLimitLevel is the feature level of SrunStep.LimitMinutes and SrunStep.TimedOut.
	StepLimitLevel = 14
	// SuspensionLevel is the feature level from which keys are suspended when their issuers lose access.
	SuspensionLevel = 14
)

// Level 15, which no release has shipped.
const (
	// ListColumnsLevel is the feature level from which every leader reads a found list with the columns that its step names.
	ListColumnsLevel = 15
	// PrivateInputsLevel is the feature level from which every node keeps a task's uploads and standard input from others than its owner and admins.
	PrivateInputsLevel = 15
	// RestoredServiceLevel is the feature level of Workspace.RestoredFrom.
	RestoredServiceLevel = 15
	// ServiceStateLevel is the feature level of Shape.StatelessServices, and from which the user of any
	// other service counts as a task that writes shared files.
	ServiceStateLevel = 15
	// stoppingUsersLevel is the feature level from which a service is not dismissed while a user is stopping.
	stoppingUsersLevel = 15
)

// StolenSecretLevel is the feature level from which a rotation without an overlap suspends
// the keys that a token has issued, and a reset of a password its user's personal tokens.
const StolenSecretLevel = 15
