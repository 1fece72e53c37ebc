package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"

	"github.com/minio/minio-go/v7"

	"holdfast/internal/lazyregexp"
)

// These classify the errors of a Bucket's own methods, together with fs.ErrNotExist for a
// missing object and fs.ErrPermission for a request that the service does not allow.
var (
	ErrThrottled = errors.New("the bucket is throttling requests")
	ErrArchived  = errors.New("the object is archived, as by a lifecycle rule, and must be restored in the bucket first")
)

// IsThrottled reports whether err is ErrThrottled.
func IsThrottled(err error) bool { return errors.Is(err, ErrThrottled) }

// StatusOf returns the HTTP status with which the service refused a request, or 0.
func StatusOf(err error) int {
	refusal, _ := errors.AsType[minio.ErrorResponse](err)
	return refusal.StatusCode
}

func isThrottling(status int, code string) bool {
	codes := []string{"SlowDown", "RequestLimitExceeded"}
	return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable && slices.Contains(codes, code)
}

// classified is an error of the service that also is a kind.
type classified struct {
	error
	kind error
}

func (c classified) Unwrap() []error { return []error{c.error, c.kind} }

func classify(err error) error {
	refusal := minio.ToErrorResponse(err)
	if advice := Advice(err); advice != "" {
		err = fmt.Errorf("%s (%w)", advice, err)
	}
	locked := refusal.StatusCode == http.StatusConflict || refusal.StatusCode == http.StatusMethodNotAllowed ||
		slices.Contains([]string{"InvalidRequest", "ObjectLocked"}, refusal.Code) // what services say of an object under retention
	switch {
	case isThrottling(refusal.StatusCode, refusal.Code):
		return fmt.Errorf("%w: %w", ErrThrottled, err)
	case refusal.Code == "SlowDownRead", refusal.Code == "SlowDownWrite": // MinIO's own message asks for fewer requests
		return fmt.Errorf("the service has lost its quorum, so check its drives and nodes; it says: %w", err)
	case refusal.Code == "InvalidObjectState":
		return ErrArchived
	case refusal.Code == minio.NoSuchKey:
		return classified{err, fs.ErrNotExist}
	case refusal.StatusCode == http.StatusForbidden, locked:
		return classified{err, fs.ErrPermission}
	}
	return err
}

// regionName keeps other text of a service out of a message.
var regionName = lazyregexp.New(`^[\w-]{1,64}$`)

// Advice says what to do about a refusal that names its cause, or returns "".
func Advice(err error) string {
	refusal, _ := errors.AsType[minio.ErrorResponse](err)
	redirected := refusal.StatusCode/100 == 3
	bodiless := refusal.Code == "400 Bad Request" // the library's code for a response to HEAD
	misdirected := redirected || bodiless || slices.Contains([]string{
		"AuthorizationHeaderMalformed", "AuthorizationQueryParametersError", "IllegalLocationConstraintException", "InvalidRegion",
	}, refusal.Code)
	if misdirected && regionName.MatchString(refusal.Region) {
		return fmt.Sprintf("the bucket is in the region %s: configure that region and its endpoint", refusal.Region)
	}
	if action := kmsAction().FindString(refusal.Message); action != "" {
		return fmt.Sprintf("the key needs %s on the bucket's KMS key", action)
	}
	return ""
}
