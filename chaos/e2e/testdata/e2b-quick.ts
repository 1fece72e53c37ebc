// Takes one sandbox through its life: a file, a command, a pause and its deletion.
import assert from 'node:assert/strict'
import { Sandbox } from 'e2b'

const sandbox = await Sandbox.create()
await sandbox.files.write('in.txt', 'hello')
assert.equal((await sandbox.commands.run('tr a-z A-Z <in.txt | tee out.txt')).stdout, 'HELLO')
await sandbox.pause()
const resumed = await Sandbox.connect(sandbox.sandboxId)
console.log(await resumed.files.read('out.txt'))
await resumed.kill()
await assert.rejects(Sandbox.connect(sandbox.sandboxId))
