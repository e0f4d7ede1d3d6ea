// The objects that clients of the Kubernetes API have stored.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { agent, follow, image, open, press, see } from './harness.js';
import { visit } from './views.js';

const core = '/api/v1/namespaces/default';
const markup = '<b>bold</b>';

async function send(method, path, body) {
  const headers = { Authorization: `Bearer ${process.env.STEPPE_TOKEN}`, 'Content-Type': 'application/json' };
  const response = await fetch(agent + path, { method, headers, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.text());
}

async function followObjects() {
  const page = await open('/objects');
  await see(page, 'steppe kubeconfig -merge');

  await send('POST', `${core}/serviceaccounts`, { metadata: { name: 'old', finalizers: ['example.com/keep'] } });
  await send('DELETE', `${core}/serviceaccounts/old`);
  const labels = { app: 'site' };
  const pod = {
    containers: [{ name: 'site', image, args: ['$(MODE)'], envFrom: [{ secretRef: { name: 'key' } }] }],
  };
  await send('POST', '/apis/apps/v1/namespaces/default/deployments', {
    metadata: { name: 'site', annotations: { note: markup } },
    spec: { replicas: 0, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } },
  });
  await visit(page, '/');
  await press(page, 'Cluster');
  await follow(page, 'Kubernetes objects');
  await see(page.getByRole('row', { name: /^old ServiceAccount/ }), 'held by example.com/keep');
  await page.getByRole('row', { name: /^site Deployment default waiting for .*key/ }).waitFor();

  await send('POST', `${core}/secrets`, { metadata: { name: 'key' }, stringData: { password: 'correct-horse' } });
  await page.getByRole('link', { name: 'secrets/key' }).waitFor();
  await follow(page, 'key');
  await see(page, '"password": ""');
  await page.goBack();
  await page.getByRole('combobox', { name: 'Kind' }).selectOption('Deployment');
  await see(page, /^1 object$/);
  await page.getByTitle('Job site').click();
  await follow(page, 'Deployment site');
  await see(page, `"note": "${markup}"`);
}

export function objects() {
  it('lists Kubernetes objects with what they wait for and have become', followObjects);
}
