package node

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// guards P8
func TestTokenGivesNoProfile(t *testing.T) {
	request := httptest.NewRequest(http.MethodGet, profilesPath+"heap", nil)
	request.Header.Set("Authorization", "Bearer any")
	response := httptest.NewRecorder()
	new(Node).withOwnersRoutes(http.NotFoundHandler()).ServeHTTP(response, request)
	if response.Code != http.StatusForbidden {
		t.Errorf("a caller who is not the node's user got %d", response.Code)
	}
}
