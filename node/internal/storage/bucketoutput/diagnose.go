package bucketoutput

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
)

// Diagnose tries the namespace's key below a URL, for a caller who may read and write there.
func (s *Service) Diagnose(ctx context.Context, c *pipeline.Caller, text string) (client.BucketReport, error) {
	var report client.BucketReport
	url, err := ParseURL(text)
	if err != nil {
		return report, problem.New(client.CodeInvalid, "the URL %v", err)
	}
	reader := urlinput.Reader{Namespace: c.Namespace, Principal: c.Principal, Purpose: "a check of the bucket"}
	pinner := s.inputs.NewPinner(reader, func(access fsm.RemoteAccess) error { return s.permitDiagnosis(c, url, access) })
	name, prefix := urlinput.SplitS3(url)
	bucket, _, err := openFor(pinner, name)
	if err != nil {
		return report, err
	}
	err = s.inputs.AsListing(ctx, c.Namespace, func(ctx context.Context) error {
		report = diagnose(ctx, bucket, prefix)
		return nil
	})
	if err != nil {
		return report, problem.Overloaded(err)
	}
	return report, nil
}

func (s *Service) permitDiagnosis(c *pipeline.Caller, url string, access fsm.RemoteAccess) error {
	why := urlinput.WhyDenied(s.host.Grants, c, access)
	writes := &fsm.Spec{Shape: fsm.Shape{Namespace: fsm.ShapeNamespace(c.Namespace)}, OutputTo: &fsm.OutputTo{URL: url}}
	for _, refusal := range s.host.Grants.Check(c.Principal, c.PolicyRole(), writes) {
		if refusal.Location == "output_to" { // the others are about the empty spec
			why = cmp.Or(why, refusal.Message)
		}
	}
	if why != "" {
		return problem.New(client.CodeGrantDenied, "%s", why)
	}
	return urlinput.PermitRead(urlinput.CallersReadRule(s.host, c), &fsm.Remote{URL: url})
}

// DiagnoseSetting is Diagnose for one of the cluster's own buckets.
func (s *Service) DiagnoseSetting(ctx context.Context, setting blobs.S3Config, prefix string) (client.BucketReport, error) {
	config, err := setting.Resolve(s.host)
	var bucket *s3.Bucket
	if err == nil {
		bucket, err = s3.Open(config)
	}
	if err != nil {
		return client.BucketReport{}, problem.New(client.CodeInvalid, "%v", err)
	}
	defer bucket.Close()
	report := diagnose(ctx, bucket, prefix)
	report.Checks = slices.DeleteFunc(report.Checks, func(check client.BucketCheck) bool {
		return check.Request == s3.MetadataRequest // only outputs need that
	})
	return report, nil
}

func diagnose(ctx context.Context, bucket *s3.Bucket, prefix string) client.BucketReport {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	report := client.BucketReport{URL: "s3://" + bucket.Name + "/" + prefix}
	for _, trial := range bucket.Diagnose(ctx, prefix) {
		check := client.BucketCheck{Request: trial.Request, Status: "ok"}
		switch {
		case trial.Skipped:
			check.Status = "skipped"
		case trial.Err != nil:
			check.Status = "failed"
			check.Error, check.Remedy = describeTrial(trial)
		}
		if trial.Err != nil && trial.Without != "" {
			check.Status = "unavailable"
			check.Error += ", so " + trial.Without
		}
		report.Checks = append(report.Checks, check)
	}
	return report
}

// describeTrial leaves out the service's own message, which may quote a session token.
func describeTrial(t s3.Trial) (cause, remedy string) {
	status, code := s3.StatusOf(t.Err), s3.CodeOf(t.Err)
	if status == 0 {
		return fmt.Sprintf("%.200v", urlinput.WithoutURL(t.Err)), ""
	}
	switch code {
	case "NoSuchBucket":
		remedy = "create the bucket, or correct its name"
	case "InvalidAccessKeyId", "ExpiredToken", "InvalidToken":
		remedy = "store a valid key"
	case "SignatureDoesNotMatch":
		remedy = "check the secret key, and that no proxy changes the request"
	case "RequestTimeTooSkewed":
		remedy = "correct the server's clock"
	case "AccessDenied":
		remedy = "allow " + t.Right
		if t.Right == "s3:PutObject" {
			remedy += ", or configure the encryption that the bucket's policy demands"
		}
	}
	return fmt.Sprintf("status %d (%.40q)", status, code), cmp.Or(s3.Advice(t.Err), remedy)
}
