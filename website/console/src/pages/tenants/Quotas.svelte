<script lang="ts">
  import { Gauge } from 'lucide';
  import type { Amounts, Limit, Namespace, Quota, QuotaUsage } from '../../api/access';
  import { get } from '../../api/client';
  import { narrowed } from '../../lib/filters';
  import { count, megabytes, megahertz, number } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Meter from '../../ui/Meter.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import EditObject from '../setup/EditObject.svelte';

  type Row = Quota & { used: Limit[]; namespaces: string[] };

  const resources: [keyof Amounts, string, (value: number) => string][] = [
    ['CPU', 'CPU', megahertz],
    ['Cores', 'Cores', number],
    ['MemoryMB', 'Memory', megabytes],
    ['MemoryMaxMB', 'Memory at most', megabytes],
    ['DiskMB', 'Disk', megabytes],
    ['Count', 'Instances', number],
    ['Objects', 'Kubernetes objects', number],
    ['Variables', 'Variables', number],
    ['Volumes', 'Volumes', number],
    ['VolumeSizeMB', 'Size of volumes', megabytes],
    ['StateMB', 'Stored on servers', megabytes],
    ['ImagesMB', 'Built and pushed images', megabytes],
  ];

  async function load(address: string, signal: AbortSignal): Promise<Row[]> {
    const [quotas, usages, namespaces] = await Promise.all([
      get<Quota[]>(address, { signal }),
      get<QuotaUsage[]>('/v1/quota-usages', { signal }),
      get<Namespace[]>('/v1/namespaces', { signal }),
    ]);
    return quotas.map((quota) => ({
      ...quota,
      used: Object.values(usages.find((usage) => usage.Name === quota.Name)?.Used ?? {}),
      namespaces: namespaces.filter((namespace) => namespace.Quota === quota.Name).map((namespace) => namespace.Name),
    }));
  }

  const allowed = $derived(session.seesQuotas);
  const quotas = query(() => allowed && '/v1/quotas', { topics: ['Job'], load });
  const mayChange = $derived(session.mayOn('Quota', 'write'));
  const all = $derived(quotas.data ?? []);
  const rows = $derived(narrowed(all, [], (quota) => [quota.Name, quota.Description, ...quota.namespaces]));
</script>

<Page title="Quotas" lead="Limits on what the apps of a namespace may reserve and store.">
  {#snippet actions()}
    {#if mayChange}<EditObject object={{ Kind: 'quota' }} verb="New" start={{ limit: [{ region_limit: {} }] }} />{/if}
  {/snippet}
  {#if allowed}
    {#if all.length > 0}<FilterBar
        search="Search by name or namespace"
        {all}
        filters={[]}
        summary={count(rows.length, 'quota')}
      />{/if}
    <Loaded query={quotas} what="the quotas">
      {#each rows as quota (quota.Name)}
        <Card title={quota.Name}>
          {#snippet actions()}
            <span class="muted small">
              {quota.namespaces.length > 0 ? `For ${quota.namespaces.join(', ')}` : 'Not used by a namespace'}
            </span>
            {#if mayChange}
              <EditObject object={{ Kind: 'quota', Name: quota.Name }} iconOnly />
              <EditObject object={{ Kind: 'quota', Name: quota.Name }} verb="Delete" iconOnly />
            {/if}
          {/snippet}
          {#if quota.Description}<p class="muted">{quota.Description}</p>{/if}
          {#each quota.Limits ?? [] as { Region, RegionLimit }, i (i)}
            {const used = $derived(quota.used.find((each) => each.Region === Region)?.RegionLimit)}
            {#if quota.Limits?.length !== 1}<h3>Region {Region}{used ? '' : ' (its usage is not known here)'}</h3>{/if}
            <div class="columns" style:--column="220px">
              {#each resources.filter(([key]) => RegionLimit?.[key]) as [key, label, format] (key)}
                <Meter {label} total={Math.max(0, RegionLimit?.[key] ?? 0)} reserved={used?.[key] ?? 0} {format} />
              {:else}
                <p class="muted">It sets no limit.</p>
              {/each}
            </div>
          {/each}
        </Card>
      {:else}
        <Card flush>
          {#if all.length > 0}
            <NoMatch noun="quota" />
          {:else if !session.mayOn('Quota', 'read')}
            <Empty icon={Gauge} title="Your namespaces have no quota"><p>An administrator can give them one.</p></Empty>
          {:else}
            <Empty icon={Gauge} title="There are no quotas">
              <p>
                A <a href={links.manual('quotas')}>quota</a> keeps one team from taking the whole cluster. Make one here, and name
                it in the <a href="/ui/namespaces">namespace</a>.
              </p>
            </Empty>
          {/if}
        </Card>
      {/each}
    </Loaded>
  {:else}
    <Forbidden what="the quotas" />
  {/if}
</Page>
