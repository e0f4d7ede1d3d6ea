// What was deleted comes back from the trash.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { agent, api, open, see } from './harness.js';

async function undoAndErase() {
  for (const name of ['kept', 'erased']) {
    await api(`/v1/var/old/${name}`, { Items: { name } });
    await fetch(`${agent}/v1/var/old/${name}`, {
      method: 'DELETE',
      headers: { Authorization: `Bearer ${process.env.STEPPE_TOKEN}` },
    });
  }
  const page = await open('/trash');
  for (const [verb, name, outcome] of [
    ['Bring back', 'old/kept', 'is back.'],
    ['Erase', 'old/erased', 'is erased.'],
  ]) {
    await page.getByRole('button', { name: `${verb} ${name}` }).click();
    await page.getByRole('dialog').getByRole('button', { name: verb, exact: true }).click();
    await see(page, `${name} ${outcome}`);
  }
  assert.equal((await api('/v1/var/old/kept')).Items.name, 'kept');
  assert.deepEqual(await api('/v1/trash?prefix=old/'), []);
}

export function trash() {
  it('brings back and erases what is in the trash', undoAndErase);
}
