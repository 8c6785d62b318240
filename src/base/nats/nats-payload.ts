/** Part of every server configuration that kvctl writes. The figure is `largePayloadBytes`. */
export const maxPayloadConfig = `# Values of 1 MiB need this. Give every server the same figure.
max_payload: 2MB
`;
