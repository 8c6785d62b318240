/** The client of programs that may reach the nodes' internal subjects. */
export { connectClient, connectCopyingClient, type DirectClient, type RoutedClient } from './client.js';
