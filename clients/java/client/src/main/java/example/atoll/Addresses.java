package example.atoll;

import java.net.InetAddress;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;

/**
 * Orders the addresses of an endpoint's name. A frozen router still accepts connections, so in the
 * resolver's order every hedge would return to it.
 */
final class Addresses {
  /** The addresses that have left an attempt unanswered, with the latest one last. */
  private final List<InetAddress> silent = new ArrayList<>();

  private List<InetAddress> known = List.of();

  synchronized List<InetAddress> order(InetAddress... resolved) {
    known = List.of(resolved);
    silent.retainAll(known);
    return known.stream().sorted(Comparator.comparingInt(silent::indexOf)).toList();
  }

  /** The address is null if the attempt has not begun to connect. */
  synchronized void noteSilent(InetAddress address) {
    if (address != null && known.size() > 1) {
      silent.remove(address);
      silent.add(address);
    }
  }
}
