package sessions

import (
	"context"
	"strings"
	"testing"
)

func TestStoppedServerIsNamed(t *testing.T) {
	if got := Lost(context.Canceled); got.Reason != "lost" || !strings.Contains(got.Message, "server that relayed this session has stopped") {
		t.Errorf("%+v", got)
	}
	if got := Lost(ErrLost); got.Message != ErrLost.Error() {
		t.Errorf("%+v", got)
	}
}
