package blobs

import (
	"errors"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/settings"
)

// size is a number of bytes with an optional unit.
type size string

func (s size) bytes() int64 {
	n, _ := units.ParseSize(string(s)) // checked when it was set
	return n
}

func (s size) check() error {
	_, err := units.ParseSize(string(s))
	return err
}

const day = 24 * time.Hour

var (
	quotaSetting  = settings.Define("storage.quota", "Stored bytes per namespace, such as 50GiB; 0B is no limit.", size("50GiB"), size.check)
	quotasSetting = settings.Define("storage.quotas", "Exceptions to storage.quota, by namespace.", map[string]size{},
		func(quotas map[string]size) (err error) {
			for namespace, quota := range quotas {
				err = errors.Join(err, fsm.ValidateNamespace(namespace), quota.check())
			}
			return err
		})
	cacheSetting     = settings.Define("storage.cache", "Size of each node's cache of inputs.", size("10GiB"), size.check)
	maxDiskSetting   = settings.Define("storage.max_disk", "Largest working directory that a task may request on disk.", size("100GiB"), size.check)
	retentionSetting = settings.Define("storage.retention", "How long the outputs, logs and archived records of tasks are stored.",
		client.Duration(30*day), settings.DurationBetween(time.Hour, 3650*day))
	graceSetting = settings.Define("storage.grace", "How long unreferenced content is kept.",
		client.Duration(day), settings.DurationBetween(time.Second, 365*day))
)

func quota(r fsm.Reader, namespace string) int64 {
	if namespace == fsm.ClusterBlobs {
		const clusterQuotaBytes = 8 << 30 // the programs of a hundred releases
		return clusterQuotaBytes
	}
	if own, ok := quotasSetting.Get(r)[namespace]; ok {
		return own.bytes()
	}
	return quotaSetting.Get(r).bytes()
}

// MaxDisk returns the size of the largest working directory on disk.
func MaxDisk(r fsm.Reader) int64 { return maxDiskSetting.Get(r).bytes() }
