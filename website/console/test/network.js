// The view of a network that is on. Its answers are made up, because the other tests share the cluster, and a link
// of it cannot be made to fail.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import axe from 'axe-core';
import { open, see, settled } from './harness.js';
import { visit } from './views.js';

const node = (ID, more) => ({
  ID,
  Name: ID,
  Status: 'ready',
  Supported: true,
  Blocks: ['10.208.0.0/24'],
  Address: '192.0.2.1',
  ...more,
});
const status = {
  Config: { Mode: 'on', Range: '10.208.0.0/12', Port: 4650 },
  Nodes: [node('a'), node('b', { NAT: '192.0.2.9' }), node('c'), node('d', { Blocks: [], Problem: 'a <b>route</b> overlaps' })],
  Uncovered: {
    Nodes: [{ ID: 'd', Name: 'd', Reason: 'a <b>route</b> overlaps' }],
    Jobs: [{ Namespace: 'team', JobID: 'exporter', Reason: "it uses the machine's network", Allocations: 2 }],
  },
};
const links = [
  { NodeID: 'b', Via: 'c', Handshake: Date.now() * 1e6, RoundTrip: 250_000, MTU: 1420 },
  { NodeID: 'c', Handshake: 0, RoundTrip: 0, MTU: 0, Problem: 'no answer' },
];
const graph = {
  Groups: [
    { JobID: 'db', Group: 'db' },
    { JobID: 'shop', Group: '<i>web</i>' },
  ],
  Omitted: 0,
  Edges: [{ From: 1, To: 0, Ports: ['5432/tcp'] }],
};

export function network() {
  it("shows the network's problems, links and gaps", async () => {
    const page = await open('/');
    await page.route('**/v1/network', (route) => route.fulfill({ json: status }));
    await page.route('**/v1/network/links?node_id=a', (route) => route.fulfill({ json: { Links: links } }));
    await page.route('**/v1/network/links?node_id=b', (route) => route.fulfill({ status: 500, body: 'no path to node' }));
    await page.route('**/v1/network/graph?*', (route) => route.fulfill({ json: graph }));
    await visit(page, '/network');
    for (const text of [
      'A <b>route</b> overlaps',
      'a does not reach 1 node',
      'UDP port 4650',
      'through c',
      '2 instances of exporter',
      'shop.<i>web</i>',
      '5432/tcp',
    ]) {
      await see(page, text);
    }
    await settled(page);
    await page.evaluate(axe.source);
    const { violations } = await page.evaluate(() => window.axe.run('main', { resultTypes: ['violations'] }));
    assert.deepEqual(
      violations.filter(({ impact }) => impact === 'serious' || impact === 'critical'),
      [],
    );
    await page.getByRole('combobox', { name: 'Node' }).selectOption('b');
    await see(page, 'Could not load the links');
  });
}
