// Forms from two tabs, and Back, Cancel and reload in the middle of them.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { api, button, confirm, fill, follow, open, press, see, submit, until } from './harness.js';

const dialogOf = (page) => page.getByRole('dialog');

async function twoTabs(path, label) {
  const tabs = [await open(path), await open(path)];
  for (const tab of tabs) {
    await press(tab, label);
    await see(dialogOf(tab), 'Nothing has changed yet');
  }
  return tabs;
}

async function staleEdit() {
  const logs = 'namespace "default" { capabilities = ["read-job", "read-logs"] }';
  await api('/v1/acl/policy/watchers', { Name: 'watchers', Rules: logs });
  const [first, second] = await twoTabs('/setup?q=watchers', 'Edit policy watchers');
  await submit(first, 'Save', { Rules: logs.replace(', "read-logs"', '') });
  await fill(dialogOf(second), { Description: 'typed here' });
  await see(second, 'Somebody has changed the policy watchers meanwhile');
  assert.ok(await button(second, 'Save').isDisabled());
  await press(second, 'Go on from its present state');
  await confirm(second, 'Save');
  const { Description, Rules } = await api('/v1/acl/policy/watchers');
  assert.equal(Description, 'typed here');
  assert.doesNotMatch(Rules, /read-logs/);
}

async function deletedMeanwhile() {
  const [first, second] = await twoTabs('/setup?q=watchers', 'Edit policy watchers');
  await fill(dialogOf(second), { Description: 'kept' });
  await press(first, 'Cancel');
  await press(first, 'Delete policy watchers');
  await confirm(first, 'Delete');
  await second.evaluate(() => document.dispatchEvent(new Event('visibilitychange'))); // which reads the page again
  await see(second, 'The policy watchers was deleted meanwhile');
  await press(second, 'Go on from its present state');
  await confirm(second, 'Save');
  assert.equal((await api('/v1/acl/policy/watchers')).Description, 'kept');
}

const asksFirst = (page) => page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })));

async function everyKind() {
  const page = await open('/');
  await page.getByText('Cluster', { exact: true }).click();
  await follow(page, 'Setup');
  const { Forms } = await api('/v1/declared/forms');
  for (const { Name, Named } of Forms.filter(({ Name }) => Name !== 'var')) {
    const label = `${Named ? 'New' : 'Edit'} ${Name.replaceAll('_', ' ')}`;
    const field = dialogOf(page).locator('input:not([type])').first();
    await press(page, label);
    const before = await field.inputValue();
    await field.fill('typed');
    await page.goBack();
    await see(page, 'first finish or cancel this');
    assert.equal(await field.inputValue(), 'typed', label);
    assert.ok(await asksFirst(page), label);
    await confirm(page, 'Cancel');
    assert.ok(!(await asksFirst(page)), label);
    await press(page, label);
    assert.equal(await field.inputValue(), before, label);
    await confirm(page, 'Cancel');
  }
}

async function quota() {
  const page = await open('/quotas');
  await press(page, 'New quota');
  await submit(page, 'Save', { Name: 'formed', Memory: '2048' });
  await follow(page, 'Namespaces');
  await press(page, 'New namespace');
  await submit(page, 'Save', { Name: 'formed' });
  await press(page, 'Edit namespace formed');
  await page.getByLabel('Set capabilities').check();
  await page.getByLabel('Set registries').check();
  await press(page, 'Add to meta');
  await submit(page, 'Save', { Quota: 'formed', 'Name 1 of meta': 'team', 'Value 1 of meta': 'blue' });
  const { Quota, Meta, Capabilities } = await api('/v1/namespace/formed');
  assert.deepEqual([Quota, Meta.team, Capabilities.Registries], ['formed', 'blue', ['none']]);
  assert.equal((await api('/v1/quota/formed')).Limits[0].RegionLimit.MemoryMB, 2048);
}

async function cancelTooLate() {
  const page = await open('/namespaces');
  const held = Promise.withResolvers();
  await page.route('**/v1/declared/apply', async (route) => {
    await held.promise;
    await route.continue();
  });
  await press(page, 'Edit namespace formed');
  await fill(dialogOf(page), { Description: 'late' });
  await press(page, 'Save');
  await confirm(page, 'Close, and let it go on');
  held.resolve();
  await until('it is saved', async () => (await api('/v1/namespace/formed')).Description === 'late');
  await see(page, 'The namespace formed is saved');
}

async function separateDrafts() {
  const page = await open('/run?from=files&project=first');
  await page.getByRole('textbox', { name: 'Text of app' }).fill('# of the first');
  await follow(page, 'Apps');
  await follow(page, 'Run something');
  await follow(page, 'Compose, Kubernetes or job files');
  await page.getByText('Project and variables').click();
  assert.equal(await page.getByLabel('Project', { exact: true }).inputValue(), '');
  assert.doesNotMatch(await page.locator('main').innerText(), /of the first/);
}

export function editing() {
  it('gives no revoked right back from a second tab', staleEdit);
  it('keeps what was typed when its object is deleted', deletedMeanwhile);
  it('holds the page for the form of every kind, and opens it clean', everyKind);
  it('makes a quota, and gives it to a namespace', quota);
  it('says when it is too late to cancel', cancelTooLate);
  it("keeps one app's draft from another", separateDrafts);
}
