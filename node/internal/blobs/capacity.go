package blobs

import (
	"fmt"

	"holdfast/client"
	"holdfast/node/internal/outcome"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/settings"
)

// The default is 20 TB in full chunks, and about 3 GiB of memory.
var maxChunksSetting = settings.Define("storage.max_chunks", "Most chunks that the cluster stores. Each takes about 600 bytes of every server's memory.",
	5_000_000, settings.Between(1, 20_000_000))

var nearChunkLimit = outcome.Define(outcome.Activity{
	Code:    "chunks_near_limit",
	Summary: "The stored files have over 80 % of the chunks that storage.max_chunks allows, as counted on {nodes}. At the limit, new content is refused.",
	Next:    "Delete what is not needed with 'holdfast storage prune', or raise the setting if every server has the memory.",
})

func (s *Store) chunkUsage() (chunks, limit int) {
	counts := s.counts()
	return counts.onDisk + counts.inBucket.Chunks, maxChunksSetting.Get(s.host.State)
}

// checkChunkLimit refuses more chunks than the cluster may store. Those that are on their way do not count.
func (s *Store) checkChunkLimit(more int) error {
	if more == 0 {
		return nil
	}
	chunks, limit := s.chunkUsage()
	if chunks+more <= limit {
		return nil
	}
	return pipeline.Errorf(client.CodeStorageFull,
		"the cluster stores %d chunks, and this needs %d more than the limit of %d: ask an administrator to run 'holdfast storage prune --older-than AGE', or to raise the setting storage.max_chunks",
		chunks, chunks+more-limit, limit)
}

func (s *Store) warnOfChunkLimit() {
	var warning error
	if chunks, limit := s.chunkUsage(); 5*chunks > 4*limit {
		warning = fmt.Errorf("%d of %d chunks", chunks, limit)
	}
	s.host.Outcomes.Report(nearChunkLimit, "", warning)
}
