package node

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// guards P8
func TestTokenGivesNoProfile(t *testing.T) {
	for _, name := range []string{"heap", "goroutine?debug=2", "profile?seconds=0", "trace?seconds=0", "unknown"} {
		request := httptest.NewRequest(http.MethodGet, profilesPath+name, nil)
		request.Header.Set("Authorization", "Bearer any")
		response := httptest.NewRecorder()
		new(Node).withOwnersRoutes(http.NotFoundHandler()).ServeHTTP(response, request)
		if response.Code != http.StatusForbidden {
			t.Errorf("%s: a caller who is not the node's user got %d", name, response.Code)
		}
	}
}
