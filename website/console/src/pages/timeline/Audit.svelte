<script lang="ts">
  import { ScrollText } from 'lucide';
  import { url } from '../../api/client';
  import type { Audit, AuditRecord } from '../../api/timeline';
  import { shortID } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Period, { period } from '../../ui/Period.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import { stamp } from './events.svelte';

  const filters = { who: 'Token’s name', action: 'Action', object: 'Object' };
  const audit = query<Audit>(() =>
    url('/v1/audit', {
      since: period('24h').since,
      limit: 1000,
      ...Object.fromEntries(Object.keys(filters).map((param) => [param, router.param(param)])),
    }),
  );
  const objectOf = (r: AuditRecord) => [r.Object, r.Namespace !== 'default' && r.Namespace].filter(Boolean).join(' in ');
</script>

{#snippet result({ Result }: AuditRecord)}<Status word={Result} tone={Result === 'ok' ? 'neutral' : 'bad'} plain />{/snippet}
{#snippet object(r: AuditRecord)}<span title={objectOf(r)}>{objectOf(r)}</span>{/snippet}

<Page title="Audit log" lead="Every write, read of a secret and terminal that was asked for, from the logs of all servers.">
  {#each audit.data?.Missing ?? [] as missing, i (i)}
    <Notice tone="warn">
      <p>Server {missing.Server} {missing.Reason}. The <a href="/ui/timeline">timeline</a> has the authors of changes too.</p>
    </Notice>
  {/each}
  <div class="row">
    {#each Object.entries(filters) as [param, label] (param)}
      <input
        aria-label={label}
        placeholder={label}
        value={router.param(param)}
        onchange={(event) => router.setParams({ [param]: event.currentTarget.value.trim() })}
      />
    {/each}
    <Period usual="24h" />
  </div>
  {#if audit.data?.CutAt}
    <Notice>Some records up to {stamp(audit.data.CutAt)} are left out. Narrow the list to see them.</Notice>
  {/if}
  <Card flush>
    <Loaded query={audit} what="the audit log">
      {#snippet children({ Records })}
        <Table
          label="Audit log"
          rows={Records.map((record, i) => ({ ...record, i })).reverse()}
          key={(r) => String(r.i)}
          columns={[
            { title: 'Time', value: (r) => r.Time, text: (r) => stamp(r.Time), width: 190, muted: true, wide: true },
            { title: 'Who', value: (r) => r.Name || `${r.Kind} ${shortID(r.ID)}`, width: 150 },
            { title: 'Action', value: (r) => r.Action + (r.DryRun ? ' (dry run)' : '') },
            { title: 'Object', value: objectOf, cell: object },
            { title: 'From', value: (r) => r.From.replace(/:\d+$/, ''), width: 130, muted: true, wide: true },
            { title: 'Result', value: (r) => r.Result, cell: result, width: 100, right: true, wide: true },
          ]}
        >
          {#snippet empty()}<Empty icon={ScrollText} title="No record matches" />{/snippet}
        </Table>
      {/snippet}
    </Loaded>
  </Card>
</Page>
