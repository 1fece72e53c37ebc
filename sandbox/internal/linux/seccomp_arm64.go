package linux

// This architecture has only the calls that take a descriptor.
var legacyChownCalls, LegacyChmodCalls []int
