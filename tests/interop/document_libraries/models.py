"""Models of redis-om, on the server that REDIS_OM_URL names."""

from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, Migrator, NotFoundError


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Customer(JsonModel, index=True):
    name: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    about: str = Field(index=True, full_text_search=True)
    skills: list[str] = Field(index=True)
    address: Address


class Product(HashModel, index=True):
    title: str = Field(index=True)
    price: float = Field(index=True, sortable=True)


def names(query):
    return [customer.name for customer in query.sort_by("age").all()]


ada = Customer(name="Ada L.", age=36, about="She likes engines", skills=["math"], address=Address(city="London")).save()
# The index must also find what was there before it.
Migrator().run()
Customer(name="Bo", age=20, about="He runs daily", skills=["math", "c++"], address=Address(city="Oslo")).save()
Customer(name="Cy", age=51, about="Running an engine", skills=["go"], address=Address(city="Oslo")).save()

assert Customer.get(ada.pk) == ada
assert names(Customer.find(Customer.name == "Ada L.")) == ["Ada L."]
assert names(Customer.find((Customer.age < 21) | (Customer.age > 50))) == ["Bo", "Cy"]
assert names(Customer.find(~(Customer.address.city == "Oslo"))) == ["Ada L."]
assert names(Customer.find(Customer.about % "engine")) == ["Ada L.", "Cy"]
assert names(Customer.find(Customer.skills << ["math"])) == ["Bo", "Ada L."]
ada.update(age=60)
assert names(Customer.find(Customer.age > 50)) == ["Cy", "Ada L."]
assert Customer.find(Customer.age > 50).delete() == 2
assert Customer.find().count() == 1
try:
    Customer.get(ada.pk)
except NotFoundError:
    pass
else:
    raise AssertionError("the customer is still there")

for number in range(30):
    Product(title=f"tea-{number % 3}", price=number / 2).save()
assert [each.price for each in Product.find(Product.title == "tea-1").sort_by("-price").page(1, 2)] == [12.5, 11.0]
