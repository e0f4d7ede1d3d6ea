<!-- @component Chooses a process, if there are several. The empty value is the main one, and with shared all that run its image. -->
<script lang="ts">
  import type { App } from '../../api/apps';
  import Field from '../../ui/Field.svelte';
  import { leadOf, nameOf } from './app';

  let { app, value = $bindable(), shared }: { app: App; value: string; shared?: boolean } = $props();
  const services = $derived(app.Services ?? []);
  const main = $derived(shared ? leadOf(app) : services.find((service) => service.Main));
  const isOneImage = $derived(services.every(({ Image }) => Image && Image === main?.Image));
</script>

{#if services.length > 1}
  <Field label="Process">
    <select required={!main} bind:value>
      {#if shared && main}
        <option value="">{isOneImage ? 'All processes' : `${nameOf(main)}, and all with the same image`}</option>
      {/if}
      {#each services as service, i (i)}<option value={service.Main && !shared ? '' : service.Name}>
          {nameOf(service)}
        </option>{/each}
    </select>
  </Field>
{/if}
