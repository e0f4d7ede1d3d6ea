<script lang="ts">
  import { Link, Trash2 } from 'lucide';
  import type { Remnant, Token } from '../../api/access';
  import { path, remove } from '../../api/client';
  import { narrowed } from '../../lib/filters';
  import { count, shortID } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import { toasts } from '../../lib/toasts.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';

  let { invite }: { invite: (token: Token) => Promise<undefined> } = $props();
  const tokens = query<Token[]>(() => '/v1/acl/tokens');
  const nameOf = (token: Token) => token.Person?.Name || token.Name || shortID(token.AccessorID);
  const isOwn = (token: Token) => token.AccessorID === session.permissions?.AccessorID;
  const all = $derived(tokens.data ?? []);
  const isLasting = (token: Token) => token.Type === 'management' && !token.ExpirationTime;
  const rows = $derived(narrowed(all, [], (token) => [nameOf(token), token.Name, token.AccessorID, rightsOf(token)]));

  function rightsOf(token: Token): string {
    const names = [...(token.Policies ?? []), ...(token.Roles ?? []).map((role) => `role ${role.Name}`)];
    return token.Type === 'management' ? 'Everything (management)' : names.join(', ');
  }

  async function destroy(token: Token): Promise<string> {
    const left = await remove<{ Remnants?: Remnant[] } | null>(path`/v1/acl/token/${token.AccessorID}`);
    for (const { Text, Command } of left?.Remnants ?? []) {
      toasts.warn(`${Text} Run: ${Command}`);
    }
    return `${nameOf(token)} is deleted.`;
  }
</script>

{#snippet name(token: Token)}
  <strong title={token.Name}>{nameOf(token)}</strong>
  <span class="mono muted wide">{shortID(token.AccessorID)}</span>
  {#if token.Person}<span class="muted wide">by {token.Person.Method}</span>{/if}
  {#if isOwn(token)}<Status word="yours" tone="busy" plain />{/if}
{/snippet}
{#snippet created(token: Token)}<Time at={token.CreateTime} />{/snippet}
{#snippet expires(token: Token)}
  {#if token.ExpirationTime}<Time at={token.ExpirationTime} />{:else}never{/if}
{/snippet}
{#snippet buttons(token: Token)}
  <!-- Deleting one's own token could leave the cluster without a management token. -->
  {#if !isOwn(token)}
    <Action label="New login link for {nameOf(token)}" icon={Link} small iconOnly run={() => invite(token)} />
    <Action label="Delete {nameOf(token)}" icon={Trash2} kind="danger" small iconOnly confirm="Delete" run={() => destroy(token)}>
      <p>Whoever uses this token is locked out at once. This cannot be undone.</p>
      {#if isLasting(token) && all.filter(isLasting).length === 1}
        <Notice tone="bad" title="This is the last administrator whose access never ends">
          Once the others have expired, nobody can manage the cluster. First make another such token.
        </Notice>
      {/if}
    </Action>
  {/if}
{/snippet}

<FilterBar search="Search by name or policy" {all} filters={[]} summary={count(rows.length, 'token')} />
<Card flush>
  <Loaded query={tokens} what="the tokens">
    <Table
      label="Tokens"
      {rows}
      key={(token) => token.AccessorID}
      sortBy="Name"
      columns={[
        { title: 'Name', value: nameOf, cell: name },
        { title: 'Policies', value: rightsOf, wide: true },
        { title: 'Created', value: (token) => token.CreateTime, cell: created, width: 120, right: true, muted: true, wide: true },
        {
          title: 'Expires',
          value: (token) => token.ExpirationTime ?? 'never',
          cell: expires,
          width: 104,
          right: true,
          muted: true,
        },
        { title: 'Actions', cell: buttons, width: 92, right: true, untitled: true },
      ]}
    >
      {#snippet empty()}<NoMatch noun="token" />{/snippet}
    </Table>
  </Loaded>
</Card>
