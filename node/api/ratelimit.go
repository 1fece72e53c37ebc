package api

import (
	"fmt"
	"math"
	"net/http"
	"strings"

	"holdfast/node/internal/pipeline"
)

// limit counts a request against the cluster-wide limit of its route's class.
func (s *server) limit(c *call) *problem {
	if c.Principal == "" && !c.op.access.Public {
		return nil // health checks and the OpenAPI document
	}
	class := rateClassOf(&c.op.operation)
	if announcesSmallInputs(c) { // startUpload checks that they are small
		class = pipeline.RateFollowUp
	}
	allowance, err := s.pipe.Admit(c.r.Context(), c.Caller, class)
	setRateHeaders(c.w.Header(), allowance)
	return asProblem(err)
}

// rateClassOf makes a command cost one general request. What it then asks about the task,
// job or workspace that it made or named is a follow-up, as is each view that the dashboard opens.
func rateClassOf(op *operation) pipeline.RateClass {
	ofOneObject := strings.HasPrefix(op.path, "/v1/tasks/{") || strings.HasPrefix(op.path, "/v1/jobs/{") || op.id == "get-workspace"
	if op.rate == pipeline.RateGeneral && !op.mutation && (ofOneObject || strings.HasPrefix(op.id, "wait-") || op.id == "watch") {
		return pipeline.RateFollowUp
	}
	return op.rate
}

// setRateHeaders follows draft-ietf-httpapi-ratelimit-headers.
func setRateHeaders(h http.Header, a pipeline.Allowance) {
	if a.Limit > 0 {
		h.Set("RateLimit-Policy", fmt.Sprintf("%q;q=%d;w=60", a.Class, a.Limit))
		h.Set("RateLimit", fmt.Sprintf("%q;r=%d;t=%.0f", a.Class, a.Remaining, math.Ceil(a.Reset.Seconds())))
	}
}
