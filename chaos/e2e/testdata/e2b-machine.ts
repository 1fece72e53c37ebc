// An ordinary E2B program, for a template on gVisor.
//
//   node e2b-machine.ts REPOSITORY    prints the IDs of a sandbox and its fork
//   node e2b-machine.ts --ask ID      prints what a sandbox remembers
import { Sandbox } from '@e2b/code-interpreter'

const minutes = 60_000

async function prepare(repository: string): Promise<void> {
  const sandbox = await Sandbox.create('machine', { timeoutMs: 30 * minutes })
  await sandbox.commands.run(
    `echo 'deb [trusted=yes] http://${repository} ./' >/etc/apt/sources.list && apt-get update &&
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql && service postgresql start`,
    { user: 'root', timeoutMs: 10 * minutes },
  )
  await sandbox.commands.run(`psql -c 'create table sample as select random() from generate_series(1, 1000)'`, { user: 'postgres', cwd: '/' })
  const loaded = await sandbox.runCode(`
import subprocess
rows = subprocess.check_output(['su', 'postgres', '-c', 'psql -Atc "table sample"'], cwd='/').split()`)
  if (loaded.error) throw new Error(loaded.error.traceback)
  const [fork] = await sandbox.fork({ timeoutMs: 30 * minutes })
  if (!(fork instanceof Sandbox)) throw new Error('the fork failed', { cause: fork })
  console.log(sandbox.sandboxId, fork.sandboxId)
}

async function ask(id: string): Promise<void> {
  const sandbox = await Sandbox.connect(id)
  const variable = await sandbox.runCode('(len(rows), rows[0], id(rows))')
  if (variable.error) throw new Error(variable.error.traceback)
  const database = await sandbox.commands.run(
    `psql -Atc 'select pg_postmaster_start_time(), count(*) from sample' && head -n 1 /var/lib/postgresql/*/main/postmaster.pid`,
    { user: 'postgres', cwd: '/' },
  )
  console.log(variable.text, database.stdout)
}

const [first = '', second = ''] = process.argv.slice(2)
await (first === '--ask' ? ask(second) : prepare(first))
