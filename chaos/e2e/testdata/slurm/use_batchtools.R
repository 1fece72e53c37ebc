# Maps a function through batchtools, while the leader is killed. The directive for mail and the PATH give warnings,
# which batchtools must not take for a part of the job's ID.
library(batchtools)
Sys.setenv(PATH = paste0("/var:", Sys.getenv("PATH")))
writeLines(c(
  "#!/bin/bash",
  "#SBATCH --job-name=<%= job.name %> --output=<%= log.file %> --time=10 --mem=400 --mail-type=END",
  "Rscript -e 'batchtools::doJobCollection(\"<%= uri %>\")'"
), "slurm.tmpl")
registry <- makeRegistry("registry", conf.file = NA)
registry$cluster.functions <- makeClusterFunctionsSlurm("slurm.tmpl", array.jobs = FALSE, scheduler.latency = 0, fs.latency = 5)
batchMap(function(n) {
  file.create(paste0("started-", n))
  while (!file.exists("killed")) Sys.sleep(0.1)
  n * n
}, n = 1:5)
submitJobs(1:4)
stopifnot(nrow(findOnSystem()) == 4)
while (length(Sys.glob("started-*")) < 3) Sys.sleep(0.1) # one on each node
file.create("kill-the-leader")
while (!file.exists("killed")) Sys.sleep(0.1)
submitJobs(5)
# batchtools deletes a job's file when the job starts, so the lost node's job fails when it is requeued.
stopifnot(!waitForJobs(sleep = 1), nrow(findExpired()) == 1)
submitJobs(findExpired())
stopifnot(waitForJobs(sleep = 1), unlist(reduceResultsList()) == (1:5)^2)
