package main

import (
	"context"
	"fmt"
	"os"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/docs"
)

// pipelinePage has the example's files. The path is from the repository's root.
const pipelinePage = "docs/run/pipelines.md"

// pipelineSetup runs the example once, then edits its last step and inserts a sample.
const pipelineSetup = `{ echo sample; seq -f 's%%g' %[1]d; } >samples.csv
{ echo sample,lane,reads; seq -f 's%%g,L1,20000' %[1]d; seq -f 's%%g,L2,10000' %[1]d; } >lanes.csv
holdfast job submit pipeline.yaml --wait >first
sed -i 's/wc -l/sort -n | tail -1/' pipeline.yaml
sed -i '1a inserted' samples.csv
sed -i '1a inserted,L1,20000' lanes.csv`

func runPipeline(ctx context.Context, b *bench) error {
	page, err := os.ReadFile(pipelinePage)
	if err != nil {
		return fmt.Errorf("run this suite in the repository's root: %w", err)
	}
	blocks, err := docs.Blocks(string(page))
	if err != nil {
		return err
	}
	var setup string
	for _, block := range blocks {
		if name, ok := block.Value("file"); ok {
			setup += fmt.Sprintf("cat >%s <<'END'\n%s\nEND\n", name, block.Text)
		}
	}
	samples := 200
	if b.quick {
		samples = 10
	}
	return b.compareScripts(ctx, setup+fmt.Sprintf(pipelineSetup, samples), []scriptRatio{{
		figures.Figure{ID: "reuse", What: "time of a pipeline's second run, after an edit and an inserted sample, beside a first", Bound: figures.AtMost, Target: 0.1},
		`holdfast job submit pipeline.yaml --reuse "$(cat first)" --wait`, "holdfast job submit pipeline.yaml --wait",
	}})
}
