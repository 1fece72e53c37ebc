package fsm

// SteeringLevel is the feature level of TaskLimits, held jobs, Shape.RetryMemoryBytes,
// failingOwners, and of schedules that follow tags or count their failures.
const SteeringLevel = 8
