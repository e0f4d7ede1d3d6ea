<script lang="ts">
  import { Globe, Trash2 } from 'lucide';
  import type { App } from '../../api/apps';
  import { sentence } from '../../lib/format';
  import { routeList } from '../../lib/lists';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Status from '../../ui/Status.svelte';
  import Certificates from '../routes/Certificates.svelte';
  import { stateOf } from '../routes/state';
  import AddDomain from './AddDomain.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, mayChange, nameOf } from './app';

  let { app }: { app: App } = $props();
  let service = $state('');
  const services = $derived(app.Services ?? []);
  const list = routeList(() => ({ namespace: app.Namespace }));
  const routes = $derived((list.data?.Routes ?? []).filter((route) => services.some(({ Job }) => Job === route.JobID)));
  const domains = $derived(services.flatMap((owner) => (owner.Domains ?? []).map((domain) => ({ ...domain, owner }))));
</script>

<Card title="Domains" flush>
  {#snippet actions()}
    {#if mayChange(app)}<AddDomain {app} {service} onopen={() => (service = '')} small>
        <ServiceChoice {app} bind:value={service} />
      </AddDomain>{/if}
  {/snippet}
  <ul class="list">
    {#each domains as { owner, ...domain }, i (i)}
      {const { Host, Source, Redirect, User, Compress, Team, TakesGuards } = $derived(domain)}
      {const target = $derived(owner.Main ? '' : owner.Name)}
      {const route = $derived(routes.find((each) => each.Host === Host && each.JobID === owner.Job))}
      {const standing = $derived(route && stateOf(route))}
      <li class="row apart">
        <div>
          <ExternalLink href={route?.URL || Host || 'Any host'} />
          <p class="small muted">
            {Redirect ? `Redirects to ${Redirect}` : `To ${nameOf(owner)}`}{User ? `, with a password for ${User}` : ''}{Compress
              ? ', compressed'
              : ''}
          </p>
          {#if Team}
            <p class="small muted">
              Only for {Team.Roles?.join(' or ') ?? 'teammates'}{Team.Open ? `, except at ${Team.Open.join(' and ')}` : ''}
            </p>
          {/if}
          {#if TakesGuards}<p class="small muted">Guarded like the app's other hosts</p>{/if}
          {#if standing?.problem}<p>{sentence(standing.problem)}</p>{/if}
        </div>
        <div class="row">
          {#if standing}<Status word={standing.word} tone={standing.tone} />{/if}
          {#if Host && mayChange(app)}<AddDomain {app} service={target} small existing={domain} />{/if}
          {#if Source === 'setting' && mayChange(app)}
            <Action
              label="Remove {Host}"
              icon={Trash2}
              kind="danger"
              small
              iconOnly
              confirm="Remove"
              run={() => change(app, { Service: target, RemoveDomains: [Host] })}
            >
              <p>{app.Name} no longer answers at this address.</p>
            </Action>
          {/if}
        </div>
      </li>
    {:else}
      <li><Empty icon={Globe} title="It has no domain">With one, every node serves it, also with HTTPS.</Empty></li>
    {/each}
  </ul>
</Card>
<Certificates {routes} />
