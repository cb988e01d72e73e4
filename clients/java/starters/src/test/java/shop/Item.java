package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Item {
    @Id String id;
    private int remaining;

    int getRemaining() {
        return remaining;
    }

    void setRemaining(int remaining) {
        this.remaining = remaining;
    }
}
