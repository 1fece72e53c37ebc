// Package blobs stores content: task inputs, outputs and logs, images, and the
// saves of workspaces.
//
// A blob is one chunk or a list of chunks (see client/blob). Each chunk is an
// object: compressed, encrypted with its own key, and stored under a random name
// on the voters' disks or in an S3 bucket. Raft holds only the metadata. The small
// outputs of batches share an object, called a pack (pack.go).
//
// Invariants:
//
//   - An object is durable before its row is proposed, and deleted only after its
//     row is gone. Names are never reused, so a deletion cannot hit a new upload.
//   - A chunk is acknowledged on a majority of the voters, and a server loses its
//     vote or its place only when a majority of the others hold it (removal.go).
//   - A server checks a chunk's digest before encrypting it. The key depends on the
//     namespace and the digest, so decryption verifies every read.
//   - A worker gets only the keys of chunks that its attempts need, and caches
//     only ciphertext. It may read that from the bucket, without credentials (direct.go).
//   - A cluster writes and deletes only in its own directory of a bucket. It copies
//     what a restore lists in another's (borrowed.go).
//
// Every server runs one loop that repairs and sweeps its disk, and one that scrubs
// it. The leader counts copies, collects unreferenced blobs, sweeps the bucket and
// copies logs. Apart from the collection, these follow the changes of the rows, and visit
// all of them only seldom (index.go). A bounded number of writes to slow voters outlive their requests,
// and Fetch loads a few chunks ahead. A goroutine for each new object waits for its last write, and then
// returns its buffer to package bufpool. Package transfer says when a chunk may move.
// All locks are leaves, except Store.stragglers.
//
// # When content is gone
//
// Reachable nodes remove most deleted content within a minute. A node that was away does so when it
// returns. That includes the node's copies of output and its cache of inputs. It also includes the
// unpacked layers of an imported image, unless a task or another image uses them. A deleted image
// stays in the store for storage.grace, or until storage prune. Content that is deleted just after
// it was stored can stay on a server's disk for about 15 minutes. Small outputs of a batch, or of
// an array's short tasks that end together, are stored together in a pack. A deleted one can no
// longer be read, but its bytes stay on the servers, and in the quota, until the pack's last output
// goes.
//
// # Quotas
//
// What an unfinished task needs is never collected. An upload that would exceed the quota or fill
// the disks is refused before any content is sent; one into a volume stops when it reaches the
// limit. Tasks store their outputs one after another.
//
// The status warns when a namespace reaches 80 % of its share of the chunks. At 100 %, new content
// is refused as for a full quota.
//
// # Requests to a bucket
//
// With storage.direct_reads, workers download large chunks themselves. For each chunk they get a
// URL that is valid for 15 minutes, and they verify what it returns. After any failure a worker
// uses the servers for a minute.
//
// If the bucket throttles, a server spaces its requests out, honours Retry-After, and repeats each
// for up to a minute. It counts as slow if it takes over 2 s to respond. A deletion that it refuses
// is tried again after 30 s, and later up to hourly. The read of an archived object fails, and the
// object is replaced if it is uploaded again.
//
// An idle cluster makes 5,760 GET requests a day from each server, to check its bucket. Its leader
// makes 24 to 48 more, and 4 LIST requests for every 1,000 objects. If the store denies a GET of a
// missing key, each check also lists; on Amazon S3, grant s3:ListBucket without a prefix condition
// to avoid that.
//
// The leader lists the bucket when it is elected, every six hours, and within seconds of a read
// that misses an object. If you put missing objects back yourself, it notices within five minutes.
//
// After the restore of a snapshot, the leader copies the original cluster's objects from
// holdfast/CLUSTER_ID/, and never changes them. Objects that the original has deleted meanwhile are
// lost.
//
// # Removing a server
//
// A removal is refused if a remaining voter's disk is full or does not respond, if the copying
// stalls for two minutes, or if the server is down and had the only copy of a chunk.
//
// # Logs and packs
//
// The leader copies logs in batches, a second or two after a task's last attempt ends. If the
// worker is unreachable or the quota is used up, it tries for an hour. A log of up to 4 KiB on one
// stream is already replicated in the task's result. A deleted job's logs can no longer be read,
// but they count against the quota until the rest of their batch is deleted.
//
// Small outputs of batches and of short tasks share a pack, which costs one file on each server and
// one commit. A node sends a step's pack after 250 ms, at 256 KiB, or as soon as a batch waits for
// it. Outside a batch, only tasks that ran for at most 250 ms take part, and they wait 3 ms at
// most. Outputs that it fails to store go one by one. Each output remains a blob with its own
// digest, key and lifetime, and only servers open the pack.
//
// # Format of an object
//
// An object is one S2 block in a sealed stream labelled "blob/v1". Its key is the HMAC-SHA-256 of
// "chunk", the namespace and the digest, separated by NUL, under a key that the keyring protects. A
// chunk's digest is its SHA-256; a list's is the SHA-512/256 of its chunks' hex digests.
//
// A pack is a chunk of random text followed by small blobs, whose rows name the pack and their offsets.
package blobs
