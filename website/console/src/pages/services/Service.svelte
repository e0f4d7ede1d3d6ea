<script lang="ts">
  import { Box, SearchX } from 'lucide';
  import type { ServiceInstance } from '../../api/services';
  import { sentence, shortID } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import { catalog, stateOf } from './state';

  let { name, namespace }: { name: string; namespace: string } = $props();
  const allowed = $derived(session.may(namespace, 'read-job'));
  const found = catalog(() => allowed && { namespace, name });
  const service = $derived(found.data?.Services?.[0]);
  const instances = $derived(service?.Instances ?? []);
  const addressOf = ({ Address, Port }: ServiceInstance) =>
    `${Address.includes(':') ? `[${Address}]` : Address}${Port ? `:${Port}` : ''}`;
</script>

{#snippet names()}
  {#each service?.Names ?? [] as dns, i (i)}<div class="mono">{dns}</div>{/each}
{/snippet}
{#snippet jobs()}
  {#each service?.Jobs ?? [] as job, i (i)}{i > 0 ? ', ' : ''}<a href={links.job(namespace, job)}>{job}</a>{/each}
{/snippet}
{#snippet instance(row: ServiceInstance)}
  <a href={links.instance(row.AllocID)}>{row.JobID}</a> <span class="mono muted">{shortID(row.AllocID)}</span>
{/snippet}
{#snippet status(row: ServiceInstance)}
  <Status word={row.Ready ? 'ready' : 'not ready'} tone={row.Ready ? 'good' : 'warn'} />
  <span class="muted" title={row.Out}>{row.Out}</span>
{/snippet}

<Page title={name} trail={[{ label: 'Services', href: '/ui/services' }]}>
  {#snippet badges()}
    {#if service}<Status {...stateOf(service)} />{/if}
    <InNamespace {namespace} />
  {/snippet}

  {#if allowed}
    <Loaded query={found} what="this service">
      {#if service}
        {#each service.Problems ?? [] as problem, i (i)}
          <Notice tone="warn" title={sentence(problem.Reason)}>{sentence(problem.Remedy)}</Notice>
        {/each}
        <Card title="How to reach it">
          <Facts
            facts={[
              ['Names in DNS', service.Names && names],
              ['Virtual address', service.Address],
              ['Ports', service.Ports?.join(', ')],
              [
                'Failover',
                service.Failover &&
                  `${service.FailoverReady} ready in region ${service.Failover}, ${service.Ready ? 'standing by' : 'in use'}`,
              ],
              ['Provided by', service.Jobs && jobs],
              ['Tags', [...new Set(instances.flatMap((each) => each.Tags ?? []))].join(', ')],
            ]}
          />
        </Card>
        <Card title="Instances" flush>
          <Table
            label="Instances"
            rows={instances}
            key={(row) => instances.indexOf(row)}
            columns={[
              { title: 'Instance', value: (row) => row.JobID, cell: instance },
              { title: 'Status', value: (row) => Number(row.Ready), cell: status },
              { title: 'Node', value: (row) => row.NodeName, width: 160, wide: true },
              { title: 'Address', value: addressOf, width: 200, right: true, muted: true, wide: true },
            ]}
          >
            {#snippet empty()}<Empty icon={Box} title="No instance provides it at the moment" />{/snippet}
          </Table>
        </Card>
      {:else}
        <Empty icon={SearchX} title="There is no such service"><p>Its app may have been stopped.</p></Empty>
      {/if}
    </Loaded>
  {:else}
    <Forbidden what="this service" />
  {/if}
</Page>
