// Passes files between the calls for a volume's content and the sandboxes that mount it.
import assert from 'node:assert/strict'
import { Sandbox, Volume } from 'e2b'

const volume = await Volume.create('My_data')
assert.match(volume.domain ?? '', /^sandbox\.test:7700$|\.invalid$/)
assert.equal((await volume.makeDir('/a/b', { force: true })).type, 'directory')
await assert.rejects(volume.makeDir('/a/b'))
assert.equal((await volume.writeFile('/a/in.txt', 'hello', { mode: 0o600 })).size, 5)
await volume.writeFile('/large', new ArrayBuffer(20 << 20))
assert.equal((await volume.readFile('/large', { format: 'bytes' })).length, 20 << 20)
assert.equal((await volume.updateMetadata('/a/in.txt', { mode: 0o640 })).mode, 0o640)
assert.deepEqual((await volume.list('/a')).map((entry) => entry.path), ['/a/b', '/a/in.txt'])
await volume.remove('/large')
assert.equal(await volume.exists('/large'), false)

const volumeMounts = { '/home/user/data': volume }
const first = await Sandbox.create({ volumeMounts })
assert.deepEqual((await first.getInfo()).volumeMounts, [{ name: 'My_data', path: '/home/user/data' }])
await first.commands.run('tr a-z A-Z <data/a/in.txt >data/out.txt')
assert.equal(await volume.readFile('/out.txt'), 'HELLO')
await assert.rejects(Sandbox.create({ volumeMounts }), new RegExp(first.sandboxId))
await assert.rejects(volume.writeFile('/other', ''), /one writer/)
await assert.rejects(Volume.destroy(volume.volumeId), /in use/)
await first.files.write('data/last.txt', 'kept')
await first.kill()

const second = await Sandbox.create({ volumeMounts })
assert.equal(await second.files.read('data/last.txt'), 'kept')
await second.kill()
console.log(await (await Volume.connect(volume.volumeId)).readFile('last.txt'))
assert.equal(await Volume.destroy(volume.volumeId), true)
assert.deepEqual(await Volume.list(), [])
