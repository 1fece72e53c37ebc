package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/grade"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-grades", access: forAuditor, method: http.MethodGet, path: "/v1/security/grades", tag: "security",
			summary: "List security grades", problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
			description: "Returns the grades newest first, without their checks.",
		}, s.listGrades)
		register(s, operation{
			id: "get-grade", access: forAuditor, method: http.MethodGet, path: "/v1/security/grades/{id}", tag: "security",
			summary: "Get a security grade with its checks", problems: []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld},
			description: "Takes an ID from the list of grades.",
		}, s.getGrade)
		register(s, operation{
			id: "run-grade", access: forAdmin, method: http.MethodPost, path: "/v1/security/grades", tag: "security", mutation: true, long: true,
			summary: "Test the cluster and grade it", description: "Responds when the checks are done, within two minutes. Idempotency-Key is ignored.",
			body: client.GradeRequest{}, problems: []string{client.CodeConflict, client.CodeUnavailable},
		}, s.runGrade)
	})
}

func (s *server) listGrades(ctx context.Context, _ *call, in *readInput) (*reply[client.SecurityGradeList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.SecurityGradeList{Grades: []client.SecurityGrade{}}
	for _, row := range slices.Backward(fsm.Grades.List(s.host.State, "")) {
		if len(row.Report) == 0 {
			continue
		}
		var g client.SecurityGrade
		if err := json.Unmarshal(row.Report, &g); err != nil {
			return nil, err
		}
		g.Checks = nil
		list.Grades = append(list.Grades, g)
	}
	return &reply[client.SecurityGradeList]{fresh, list}, nil
}

type gradeInput struct {
	ReadParams
	ID uint64 `path:"id"`
}

func (s *server) getGrade(ctx context.Context, _ *call, in *gradeInput) (*reply[client.SecurityGrade], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	row, _ := fsm.Grades.Get(s.host.State, fsm.GradeKey(in.ID))
	if len(row.Report) == 0 {
		return nil, newProblem(client.CodeNotFound, "no security grade %d: holdfast security history lists them", in.ID)
	}
	var g client.SecurityGrade
	err = json.Unmarshal(row.Report, &g)
	return &reply[client.SecurityGrade]{fresh, g}, err
}

func (s *server) runGrade(ctx context.Context, c *call, in *bodyInput) (*reply[client.SecurityGrade], error) {
	_ = c.w.rc.SetReadDeadline(time.Time{}) // the body is here; its deadline would cancel the run
	if p := decode(in.RawBody, &client.GradeRequest{}); p != nil {
		return nil, p
	}
	var routes []string
	for _, op := range s.operations {
		routes = append(routes, op.method+" "+op.path)
	}
	slices.Sort(routes)
	g, err := grade.Feature.Of(s.host).Run(ctx, c.Principal, routes)
	c.target = g.Grade
	return &reply[client.SecurityGrade]{Freshness{Index: s.host.State.Index()}, g}, err
}
