<script lang="ts">
  import { Network } from 'lucide';
  import type { Service } from '../../api/services';
  import { byNamespace, narrowed, type ListFilter } from '../../lib/filters';
  import { count, none } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import { catalog, stateOf } from './state';

  const allowed = $derived(session.namespaces('read-job').length > 0);
  const services = catalog(() => allowed && { namespace: '*' });
  const filters: ListFilter<Service>[] = [
    { param: 'status', label: 'Status', all: 'Any status', of: (service) => stateOf(service).word },
    byNamespace,
  ];
  const all = $derived(services.data?.Services ?? []);
  const rows = $derived(narrowed(all, filters, (service) => [service.Name, service.Address, ...(service.Jobs ?? [])]));
</script>

{#snippet name(service: Service)}
  <a href={links.service(service.Namespace, service.Name)} title={service.Name}>{service.Name}</a>
  <InNamespace namespace={service.Namespace} />
{/snippet}
{#snippet status(service: Service)}<Status {...stateOf(service)} />{/snippet}
{#snippet jobs(service: Service)}
  {#each service.Jobs ?? [] as job, i (i)}{i > 0 ? ', ' : ''}<a href={links.job(service.Namespace, job)}>{job}</a>{/each}
{/snippet}

<Page title="Services" lead="The names by which your apps reach each other.">
  {#if allowed}
    <FilterBar search="Search by name or address" {all} {filters} summary={count(rows.length, 'service')} />
    <Card flush>
      <Loaded query={services} what="the services">
        <Table
          label="Services"
          {rows}
          key={(service) => `${service.Namespace} ${service.Name}`}
          sortBy="Name"
          columns={[
            { title: 'Name', value: (service) => service.Name, cell: name },
            { title: 'Status', value: (service) => stateOf(service).word, cell: status, width: 130 },
            {
              title: 'Ready',
              value: (service) => service.Ready,
              text: (service) => `${service.Ready}/${service.Instances?.length ?? 0}`,
              width: 76,
            },
            { title: 'Job', value: (service) => service.Jobs?.[0], cell: jobs, wide: true },
            { title: 'Address', value: (service) => service.Address || none, width: 150, muted: true, wide: true },
            {
              title: 'Ports',
              value: (service) => service.Ports?.join(', ') || none,
              width: 130,
              right: true,
              muted: true,
              wide: true,
            },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="service" />
            {:else}
              <Empty icon={Network} title="There are no services">
                <p>
                  A <a href={links.manual('services')}>service</a> is a name in DNS that leads to the healthy instances of an app.
                </p>
                <Code text="steppe run -d -name web nginx" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
  {:else}
    <Forbidden what="the services" />
  {/if}
</Page>
