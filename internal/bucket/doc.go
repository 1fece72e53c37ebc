// Package bucket connects to an S3-compatible bucket, for the blob store, backups and
// inputs. It asks a metadata service for credentials only if Config.InstanceRole
// or Config.Role says so.
//
// When the service throttles, a Bucket spaces all of its requests out (pace.go). Its own
// methods also repeat a throttled request, and classify their errors (errors.go); those of
// the embedded client do neither.
//
// The goroutines of RemoveAll end before it returns. All locks are leaves.
package bucket
